package mqctl

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/mqctl/backup"
	"github.com/warrenmq/warren/internal/mqctl/backup/bucket"
	"github.com/warrenmq/warren/internal/store/integrity"
)

var checkVerbs = []verb{
	{name: "check", group: backupGroup, args: "<path>", noNode: true,
		about: "Reads backups, or the data folder of a stopped node, and names what is damaged",
		more: `
It reads every byte, and changes nothing. The exit code is 69 if something is damaged, or cannot be checked. For a data
folder it needs the program warren, beside mqctl or in the PATH. For a running node use verify.
See docs/guides/backup.md.`,
		flags: []cli.Flag{keyFileFlag},
		run:   check},
}

func check(c *call) error {
	repo, err := c.openBackups()
	if err != nil {
		return err
	}
	hasBackups, err := repo.Exists(c)
	if err != nil && bucket.IsRemote(c.args[0]) {
		return err
	}
	if _, err := os.Stat(filepath.Join(c.args[0], "messages")); hasBackups && err == nil {
		return failed(exitUnavailable, "%s is a node's data folder and has backups too: move them elsewhere", c.args[0])
	}
	c.say("Checking %s ...", c.args[0])
	shown := c.progress("read", 0)
	defer shown.end()
	if hasBackups || bucket.IsRemote(c.args[0]) {
		return checkBackups(c, repo, shown)
	}
	r, err := checkDataFolder(c, c.args[0], shown)
	if err != nil {
		return err
	}
	shown.end()
	read := counted(int64(r.Messages), "message") + " in " + counted(int64(r.Queues), "queue")
	return c.printCheck(r, read, object{"queues": r.Queues, "messages": r.Messages})
}

func checkBackups(c *call, repo *backup.Repository, shown *progress) error {
	found, err := repo.Check(c, backup.Options{Progress: shown.grow})
	switch {
	case err != nil:
		return backupFailure(err)
	case found.Backups == 0:
		return failed(exitUnavailable, "%s has no backups", repo)
	}
	shown.end()
	r, broken := &integrity.CheckReport{Bytes: found.Bytes}, []string{}
	for _, d := range found.Damaged {
		f := integrity.Finding{VHost: d.VHost, Queue: d.Name, Messages: int(d.Records), File: d.File}
		f.Problem = d.Problem
		if d.IsExchange() {
			f.Queue, f.Exchange = "", d.Name
		}
		if d.Records > 0 {
			f.Problem += "; unreadable messages"
		}
		r.Damaged, broken = append(r.Damaged, f), append(broken, d.Backups...)
	}
	slices.Sort(broken)
	broken = slices.Compact(broken)
	err = c.printCheck(r, counted(int64(found.Backups), "backup"),
		object{"backups": found.Backups, "damaged_backups": broken})
	if f := (*failure)(nil); errors.As(err, &f) {
		f.text += "\nThese backups are damaged:\n" + someOf(broken) +
			"\nLater backups would share the damaged files: make the next backup with --full."
	}
	return err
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

// printCheck prints a report, and returns a failure if the report has damage. read says what was read, and totals says
// the same for JSON.
func (c *call) printCheck(r *integrity.CheckReport, read string, totals object) error {
	lines := []string{fmt.Sprintf("%s read (%s)", read, roundBytes(r.Bytes))}
	for _, f := range r.Warnings {
		lines = append(lines, "Warning: "+describeFinding(f))
	}
	if len(r.Damaged) == 0 {
		lines = append(lines, "All data is intact.")
	}
	result := object{
		"ok": len(r.Damaged) == 0, "bytes": r.Bytes,
		"damaged":  append([]integrity.Finding{}, r.Damaged...), // a list, never null
		"warnings": append([]integrity.Finding{}, r.Warnings...),
	}
	maps.Copy(result, totals)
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
