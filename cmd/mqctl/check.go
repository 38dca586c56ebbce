package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"

	"github.com/warrenmq/warren/internal/integrity"
)

var checkVerbs = []verb{
	{name: "check", group: "Queues", args: "<path>", noNode: true,
		about: "Reads the data folder of a stopped node, and names what is damaged",
		more: `
It changes nothing in the folder. It needs the program warren, beside mqctl or in the PATH. The exit code is 69 if
something is damaged, or if the folder cannot be checked. For a running node use verify. See docs/guides/backup.md.`,
		run: check},
}

func check(c *call) error {
	c.say("Checking %s ...", c.args[0])
	shown := c.progress("read", 0)
	report, err := checkDataFolder(c, c.args[0], shown)
	shown.end()
	if err != nil {
		return err
	}
	return c.printCheck(report)
}

// checkDataFolder makes the broker's program check a data folder. So mqctl needs none of the broker's storage code.
func checkDataFolder(c *call, dir string, shown *progress) (*integrity.CheckReport, error) {
	warren, err := findWarren()
	if err != nil {
		return nil, err
	}
	// An interrupted check cannot remove its temporary files, so they go into a folder that mqctl removes.
	tempDir, err := os.MkdirTemp("", "mqctl-check-")
	if err != nil {
		return nil, fmt.Errorf("make a temporary folder: %w; name another place in TMPDIR", err)
	}
	defer os.RemoveAll(tempDir)
	var said bytes.Buffer
	cmd := exec.CommandContext(c, warren, "--data", dir, "check")
	cmd.Env, cmd.Stderr = append(os.Environ(), "TMPDIR="+tempDir), &said
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	var line integrity.CheckProgress
	for lines := json.NewDecoder(out); lines.Decode(&line) == nil; {
		shown.total = line.Total
		shown.add(line.Done - shown.done)
	}
	err = cmd.Wait()
	switch {
	case c.Err() != nil:
		return nil, c.Err()
	case err != nil || line.Report == nil:
		reason, _, _ := strings.Cut(strings.TrimPrefix(said.String(), "warren: "), "\n")
		return nil, errors.New(cmp.Or(reason, warren+" has ended without a result: "+cmd.ProcessState.String()))
	}
	return line.Report, nil
}

// printCheck prints a report, and returns a failure if the report has damage.
func (c *call) printCheck(r *integrity.CheckReport) error {
	lines := []string{fmt.Sprintf("%s in %s read (%s)",
		counted(int64(r.Messages), "message"), counted(int64(r.Queues), "queue"), roundBytes(r.Bytes))}
	for _, f := range r.Warnings {
		lines = append(lines, "Warning: "+describeFinding(f))
	}
	if len(r.Damaged) == 0 {
		lines = append(lines, "All data is intact.")
	}
	result := object{
		"ok": len(r.Damaged) == 0, "queues": r.Queues, "messages": r.Messages, "bytes": r.Bytes,
		"damaged":  append([]integrity.Finding{}, r.Damaged...), // a list, never null
		"warnings": append([]integrity.Finding{}, r.Warnings...),
	}
	if err := c.answer(strings.Join(lines, "\n"), result); err != nil || len(r.Damaged) == 0 {
		return err
	}
	problems := make([]string, len(r.Damaged))
	for i, f := range r.Damaged {
		problems[i] = describeFinding(f)
	}
	return failed(exitUnavailable, "%s", strings.Join(problems, "\n"))
}

func describeFinding(f integrity.Finding) string {
	text := f.File + ": "
	if f.Queue != "" || f.Exchange != "" {
		text += escaped(subjectOf(object{"vhost": f.VHost, "queue": f.Queue, "exchange": f.Exchange})) + ": "
	}
	switch {
	case f.Inexact:
		return fmt.Sprintf("%s%s: up to %d", text, f.Problem, f.Messages)
	case f.Messages > 0:
		return fmt.Sprintf("%s%s: %d", text, f.Problem, f.Messages)
	}
	return text + f.Problem
}
