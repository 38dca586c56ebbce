package main

import (
	"encoding/json"
	"errors"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/node/folder"
	"github.com/warrenmq/warren/internal/store/integrity"
)

// checkFolder does the work of `mqctl check` for a data folder, because only this program knows the formats. It prints
// the progress and the report as lines of JSON. Damage is a result, not an error.
func checkFolder(c *cli.Context) error {
	if !c.IsSet("data") {
		return errors.New("check needs --data; 'mqctl check FOLDER' prints the result for people")
	}
	out := json.NewEncoder(c.App.Writer)
	report, err := folder.Check(c.String("data"), func(done, total int64) {
		out.Encode(integrity.CheckProgress{Done: done, Total: total}) // if this fails, so does the last line
	})
	if err != nil {
		return cannotStart{err}
	}
	return out.Encode(integrity.CheckProgress{Done: report.Bytes, Total: report.Bytes, Report: report})
}
