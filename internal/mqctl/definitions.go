package mqctl

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/definitions"
	"github.com/warrenmq/warren/internal/mgmt/client"
)

var definitionVerbs = []verb{
	{name: "export_definitions", tools: ctl, group: "Definitions", args: "<file>",
		about: "Exports all definitions to a file, or to standard output (-)",
		flags: []cli.Flag{formatFlag},
		more: `
These are users, virtual hosts, permissions, parameters, policies, queues, exchanges and bindings, but no messages.
RabbitMQ can import the file.

    $ mqctl export_definitions backup.json
    $ mqctl export_definitions - --quiet --vhost shop > shop.json`,
		run: exportDefinitions},
	{name: "import_definitions", tools: ctl, group: "Definitions", args: "[<file>]",
		about: "Imports definitions from a file, or from standard input",
		flags: []cli.Flag{
			formatFlag,
			&cli.BoolFlag{Name: "skip-if-unchanged",
				Usage: "accepted: unchanged definitions are not touched", Hidden: true},
			&cli.BoolFlag{Name: "dry-run",
				Usage: "import nothing, and list new, changed, unchanged and refused entries"},
			&cli.BoolFlag{Name: "strict", Usage: "import nothing if any entry is invalid"}},
		more: `
Entries of the file are created or updated; other definitions stay. Invalid entries are skipped and reported. Exports
of RabbitMQ are supported.

    $ mqctl import_definitions backup.json --dry-run
    $ mqctl import_definitions backup.json
    $ mqctl import_definitions --vhost shop shop.json`,
		run: importDefinitions},
}

var formatFlag = &cli.StringFlag{Name: "format", Usage: "`FORMAT` of the file: json", Value: "json"}

// definitionsPath returns the API path of all definitions, or of one vhost's if a vhost was specified.
func (c *call) definitionsPath() string {
	if c.oneVHost {
		return path("definitions", c.vhost)
	}
	return "/definitions"
}

func (c *call) onlyJSON() error {
	if f := c.flags.String("format"); f != "" && !strings.EqualFold(f, "json") {
		return c.badArguments(exitUsage, "Warren's definitions are JSON; there is no format %s", f)
	}
	return nil
}

func exportDefinitions(c *call) error {
	if err := c.onlyJSON(); err != nil {
		return err
	}
	file := c.args[0]
	if file == "-" {
		var all json.RawMessage
		if err := c.api.Get(c, c.definitionsPath(), &all); err != nil {
			return err
		}
		return c.print("%s", all)
	}
	c.say(`Exporting definitions in JSON to a file at "%s" ...`, file)
	// Write to a new file and rename it, so that a failure leaves the old file intact. Only the owner may read the
	// file, because it contains password hashes.
	f, err := os.OpenFile(file+".part", os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return failed(exitData, "%v", err)
	}
	defer os.Remove(f.Name())
	err = c.api.Get(c, c.definitionsPath(), f)
	if e := f.Close(); err == nil {
		err = e
	}
	if err != nil {
		return err
	}
	return os.Rename(f.Name(), file)
}

func importDefinitions(c *call) error {
	if err := c.onlyJSON(); err != nil {
		return err
	}
	var all []byte
	var err error
	doing := "Importing"
	if c.flags.Bool("dry-run") {
		doing = "Checking"
	}
	if len(c.args) == 0 || c.args[0] == "-" {
		c.say("%s definitions in JSON from standard input ...", doing)
		all, err = io.ReadAll(c.in)
	} else {
		if _, e := os.Stat(c.args[0]); e != nil {
			return c.badArguments(exitData, "Bad argument: File %s does not exist", c.args[0])
		}
		c.say(`%s definitions in JSON from a file at "%s" ...`, doing, c.args[0])
		all, err = os.ReadFile(c.args[0])
	}
	if err != nil {
		return err
	}
	if !json.Valid(all) {
		all = definitions.StandardJSON(all)
	}
	var doc map[string]json.RawMessage
	if err := json.Unmarshal(all, &doc); err != nil {
		return failed(exitData, "Failed to deserialise input (format: JSON) (error: %v)", err)
	}
	if c.flags.Bool("dry-run") {
		return dryRunImport(c, all)
	}
	work := c.progress(fmt.Sprintf("%d definitions", count(doc)), int64(len(all)))
	var found importErrors
	where := fmt.Sprintf("%s?report=true&strict=%t", c.definitionsPath(), c.flags.Bool("strict"))
	err = c.api.Do(c, client.Request{Method: http.MethodPost, Path: where,
		In: work.reading(bytes.NewReader(all)), Out: &found})
	work.end()
	if client.Refused(err) == http.StatusBadRequest {
		return failed(exitData, "%v\nNothing was imported.", err)
	}
	if err != nil {
		return err
	}
	if err := found.print(c, "left out"); err != nil {
		return err
	}
	if found.Refused > 0 {
		c.say("Imported %d definitions, and left out %d.", count(doc)-found.Refused, found.Refused)
		return nil
	}
	c.say("Imported %d definitions.", count(doc))
	return nil
}

// importErrors are the broker's errors about entries that it refuses. A long list is truncated.
type importErrors struct {
	Refused int
	Reasons []string
}

func (f *importErrors) print(c *call, what string) error {
	for _, why := range f.Reasons {
		if err := c.print("%s %s", what, why); err != nil {
			return err
		}
	}
	return nil
}

// dryRunImport reports what an import would do.
func dryRunImport(c *call, all []byte) error {
	var found struct {
		importErrors
		New, Changed, Kept int
		Items              []struct {
			Change, Kind, VHost, Name string
			Members                   []struct {
				Name     string
				From, To json.RawMessage
			}
		}
	}
	where := c.definitionsPath() + "?dry_run=diff"
	err := c.api.Do(c, client.Request{Method: http.MethodPost, Path: where, In: bytes.NewReader(all), Out: &found})
	if err != nil {
		return err
	}
	if err := found.print(c, "refused "); err != nil {
		return err
	}
	for _, i := range found.Items {
		line := fmt.Sprintf("%-8s %s '%s'", i.Change, i.Kind, i.Name)
		if i.VHost != "" {
			line += fmt.Sprintf(" in vhost '%s'", i.VHost)
		}
		for n, m := range i.Members {
			line += []string{": ", ", "}[min(n, 1)] + m.Name
			switch {
			case m.Name == "password":
			case i.Change == "new":
				line += fmt.Sprintf(" %s", m.To)
			case i.Change == "kept":
				line += fmt.Sprintf(" %s, not %s", m.From, m.To)
			default:
				line += fmt.Sprintf(" %s -> %s", m.From, m.To)
			}
		}
		if err := c.print("%s", line); err != nil {
			return err
		}
	}
	if shown := len(found.Items); shown < found.New+found.Changed+found.Kept {
		c.say("The first %d are shown.", shown)
	}
	c.say("%d new, %d changed, %d kept as they are, %d refused. Nothing was imported.",
		found.New, found.Changed, found.Kept, found.Refused)
	if found.Refused > 0 && c.flags.Bool("strict") {
		return failed(exitData, "The definitions cannot be imported.")
	}
	return nil
}

// count returns the number of entries in definitions.
func count(doc map[string]json.RawMessage) (n int) {
	for _, section := range doc {
		var entries []json.RawMessage
		if json.Unmarshal(section, &entries) == nil {
			n += len(entries)
		}
	}
	return n
}
