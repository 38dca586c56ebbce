package mqctl

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/internal/mgmt/client"
	"github.com/warrenmq/warren/internal/mqctl/backup"
	"github.com/warrenmq/warren/internal/mqctl/backup/bucket"
)

const (
	backupDefaults = "id time vhost queue queues messages bytes complete"
	backupGroup    = "Backups"
)

var (
	keyFileFlag = &cli.StringFlag{Name: "key-file", Usage: "`FILE` with the age key of encrypted backups",
		EnvVars: []string{"MQCTL_BACKUP_KEY_FILE"}}
	maxRateFlag = &cli.StringFlag{Name: "max-rate", Usage: "most `BYTES` of messages a second, such as 50MB"}
)

var backupVerbs = []verb{
	{name: "backup", group: backupGroup, args: "<location>",
		about: "Saves the definitions and messages of a running broker",
		more: `
The location is a folder on this machine, or s3://bucket/prefix. Without -p the backup has all vhosts. It adds only what
the last backup lacks, and needs no other backup. If a queue is down, the rest is saved, and the exit code is 69.
See docs/guides/backup.md.

    $ mqctl backup /var/backups/warren
    $ mqctl backup s3://backups/shop -p shop --queue '^orders' --key-file backup.key --max-rate 50MB`,
		flags: []cli.Flag{
			&cli.StringFlag{Name: "queue", Usage: "save only the queues whose names match a `PATTERN`"},
			&cli.BoolFlag{Name: "full", Usage: "write everything again, and share nothing with earlier backups"},
			&cli.DurationFlag{Name: "wait", Usage: "how long to wait for a queue that is down, as a `DURATION`",
				Value: 15 * time.Second},
			keyFileFlag, maxRateFlag,
		},
		run: createBackup},
	{name: "list_backups", group: backupGroup, args: "<location> [<column>] ...", noNode: true,
		about: "Lists the backups in a folder or an object store, oldest first",
		columns: members(backupDefaults +
			" ended added_bytes transient_messages cluster_name warren_version cluster_version"),
		defaults: backupDefaults,
		flags:    []cli.Flag{keyFileFlag},
		run:      listBackups},
	{name: "backup status", group: backupGroup, about: "Shows the broker's own schedule for backups, and its last runs",
		run: showBackupStatus},
	{name: "backup start", group: backupGroup, args: "[<node>]",
		about: "Has a node make a backup now, to the location in its settings",
		more:  "The command does not wait for the backup; see 'backup status'.", run: startBackup},
	restoreVerb,
	{name: "forget_backups", group: backupGroup, args: "<location>", noNode: true,
		about: "Deletes old backups, and the data that only they need",
		more: `
--keep-last counts only complete backups, and counts separately for each broker and each choice of -p and --queue.
The command also deletes what a backup has left that was killed more than six hours ago.`,
		flags: []cli.Flag{
			&cli.IntFlag{Name: "keep-last", Usage: "`NUMBER` of backups to keep, at least 1"},
			&cli.StringSliceFlag{Name: "id", Usage: "delete the backup with this `ID`; may be repeated"},
			&cli.BoolFlag{Name: "dry-run", Usage: "only say what would be deleted"},
			keyFileFlag,
		},
		run: forgetBackups},
	{name: "create_backup_key", group: backupGroup, args: "<file>", noNode: true,
		about: "Writes a new key for encrypted backups",
		more:  "The file is an identity of age. Nobody can read the backups without it, so keep a copy elsewhere.",
		run: func(c *call) error {
			c.say("Writing a new key to %s ...", c.args[0])
			return backup.CreateKey(c.args[0])
		}},
}

// openBackups opens the location in the first argument.
func (c *call) openBackups() (*backup.Repository, error) {
	var key *backup.Key
	if file := c.flags.String("key-file"); c.flags.IsSet("key-file") { // an empty name must not switch encryption off
		var err error
		key, err = backup.ReadKey(file)
		if err != nil {
			return nil, failed(exitData, "--key-file: %v", err)
		}
	}
	repo, err := backup.Open(c.args[0], key)
	if err != nil {
		return nil, failed(exitData, "%v", err)
	}
	return repo, nil
}

// openExistingBackups is openBackups for a command that would find nothing in a misspelt folder.
func (c *call) openExistingBackups() (*backup.Repository, error) {
	if _, err := os.Stat(c.args[0]); err != nil && !bucket.IsRemote(c.args[0]) {
		return nil, failed(exitData, "%v", err)
	}
	return c.openBackups()
}

// transferOptions returns the options for --max-rate and for a progress bar.
func (c *call) transferOptions(shown *progress) (o backup.Options, err error) {
	o.Progress = shown.grow
	if c.flags.IsSet("max-rate") {
		o.MaxRate, err = term.ParseBytes(c.flags.String("max-rate"))
		if err != nil || o.MaxRate == 0 {
			return o, c.badArguments(exitData, "--max-rate needs a size above 0, such as 50MB")
		}
	}
	return o, nil
}

// backupFailure gives the errors of package backup their exit codes.
func backupFailure(err error) error {
	switch {
	case errors.Is(err, backup.ErrScope):
		return failed(exitData, "%v", err)
	case errors.Is(err, backup.ErrKey):
		return failed(exitNoPerm, "%v", err)
	}
	return err
}

func createBackup(c *call) error {
	if _, err := os.Stat(c.args[0]); err != nil && c.verb.name == "backup" {
		if verb := closest(c.args[0], strings.Fields("create list restore forget status start")); verb != "" {
			return failed(exitUsage, "there is no command 'backup %s'. Did you mean 'backup %s'? For a new folder of "+
				"that name, write ./%[1]s", c.args[0], verb)
		}
	}
	repo, err := c.openBackups()
	if err != nil {
		return err
	}
	shown := c.progress("saved", 0)
	defer shown.end()
	o := backup.CreateOptions{Full: c.flags.Bool("full"), Wait: c.flags.Duration("wait")}
	o.Scope.Queue = c.flags.String("queue")
	if c.oneVHost {
		o.Scope.VHost = c.vhost
	}
	if c.vhost == "" {
		return c.badArguments(exitData, "the name of the vhost is empty")
	}
	o.Options, err = c.transferOptions(shown)
	if err != nil {
		return err
	}
	c.say("Backing up to %s ...", repo.String())
	m, err := repo.Create(c, c.api, o)
	if err != nil {
		return backupFailure(err)
	}
	shown.end()
	s := m.Summary()
	lines := []string{fmt.Sprintf("Backup %s has %s in %s (%s, of which %s are new).", m.ID,
		counted(s.Messages, "message"), counted(int64(s.Queues), "queue"),
		readableBytes(s.Bytes), readableBytes(m.Added))}
	if s.Transient > 0 {
		lines = append(lines, fmt.Sprintf("Not saved: %s, which no restart would keep either.",
			counted(s.Transient, "transient message")))
	}
	if err := c.answer(strings.Join(lines, "\n"), describeBackup(m)); err != nil {
		return err
	}
	if !s.Complete {
		text := "the backup is not complete:"
		for _, gap := range m.Gaps() {
			text += "\n" + escaped(gap)
		}
		return failed(exitUnavailable, "%s", text)
	}
	if o.Scope.Queue != "" {
		return nil
	}
	if err := backup.RecordSuccess(c, c.api); err != nil {
		fmt.Fprintf(c.err, "Warning: the backup is complete, but the broker's metric does not show it: %v\n", err)
	}
	return nil
}

func describeBackup(m *backup.Manifest) object {
	s := m.Summary()
	return object{
		"id": m.ID, "time": m.Began.Format(time.RFC3339), "ended": m.Ended.Format(time.RFC3339),
		"vhost": m.Scope.VHost, "queue": m.Scope.Queue, "cluster_name": m.Cluster, "warren_version": m.Version,
		"queues": s.Queues, "messages": s.Messages, "transient_messages": s.Transient,
		"bytes": s.Bytes, "added_bytes": m.Added, "complete": s.Complete, "cluster_version": m.ClusterVersion,
	}
}

func listBackups(c *call) error {
	repo, err := c.openExistingBackups()
	if err != nil {
		return err
	}
	c.args = c.args[1:]
	columns, err := c.choose()
	if err != nil {
		return err
	}
	c.say("Listing backups in %s ...", repo.String())
	var list []object
	var unreadable []error
	err = repo.Each(c, func(_ string, m *backup.Manifest, err error) error {
		if err != nil {
			unreadable = append(unreadable, err)
		} else {
			list = append(list, describeBackup(m))
		}
		return nil
	})
	switch {
	case err != nil:
		return err
	case list == nil && unreadable != nil:
		return backupFailure(unreadable[0])
	}
	if err := c.list(columns, list); err != nil {
		return err
	}
	return backupFailure(errors.Join(unreadable...))
}

func forgetBackups(c *call) error {
	o := backup.ForgetOptions{
		KeepLast: c.flags.Int("keep-last"), IDs: c.flags.StringSlice("id"), DryRun: c.flags.Bool("dry-run"),
	}
	if o.KeepLast < 1 && (c.flags.IsSet("keep-last") || o.IDs == nil) {
		return c.badArguments(exitUsage, "forget_backups needs --keep-last with a number of at least 1, or --id")
	}
	repo, err := c.openExistingBackups()
	if err != nil {
		return err
	}
	c.say("Forgetting backups in %s ...", repo.String())
	done, err := repo.Forget(c, o)
	if errors.Is(err, backup.ErrDamaged) {
		return failed(exitUnavailable, "%v; nothing is deleted until --id names this backup", err)
	} else if err != nil {
		return backupFailure(err)
	}
	verb := map[bool]string{false: "Deleted", true: "Would delete"}[o.DryRun]
	sentence := fmt.Sprintf("%s %s and %s.", verb, counted(int64(len(done.IDs)), "backup"), readableBytes(done.Bytes))
	result := object{"forgotten": append([]string{}, done.IDs...), "bytes": done.Bytes, "dry_run": o.DryRun}
	return c.answer(strings.Join(append(done.IDs, sentence), "\n"), result)
}

// backupSchedules returns the settings of the nodes that have a location, and the end of the last complete backup.
func (c *call) backupSchedules() (configured []object, lastSuccess any, err error) {
	all, err := get[[]object](c, "/warren/backup-schedules?sort=node")
	for _, o := range all {
		lastSuccess = o["last_success"]
		if o["location"] != "" {
			configured = append(configured, o)
		}
	}
	return configured, lastSuccess, err
}

func showBackupStatus(c *call) error {
	schedules, last, err := c.backupSchedules()
	if err != nil {
		return err
	}
	runs, err := get[[]object](c, "/warren/backup-runs?sort=began&sort_reverse=true")
	if err != nil {
		return err
	}
	status := object{"last_success": last, "schedules": append([]object{}, schedules...), "runs": runs}
	timeOf := func(name string) column {
		return column{name, func(o object) any {
			if o[name] == nil {
				return nil
			}
			return time.UnixMilli(number(o[name])).Format(time.DateTime)
		}}
	}
	return c.showSheet(status, func(s *sheet) {
		s.fact("Last backup", cmp.Or(timeOf("last_success").of(status), any("none")))
		if schedules == nil {
			s.fact("Schedule", "none; see warren.backup.location and warren.backup.schedule")
		}
		s.table("Schedules", append(members("node location schedule keep_last encrypted"), timeOf("next")), schedules)
		s.table("Runs", append([]column{timeOf("began")}, members("node state id messages added_bytes error")...), runs)
	})
}

func startBackup(c *call) error {
	schedules, _, err := c.backupSchedules()
	if err != nil {
		return err
	} else if schedules == nil {
		return failed(exitData, "no running node has warren.backup.location; 'backup create' needs none")
	}
	node := cmp.Or(strings.Join(c.args, ""), text(schedules[0], "node"))
	c.say("Starting a backup on node %s ...", node)
	err = c.api.Post(c, path("warren", "backup-runs", node), nil, nil)
	if client.Refused(err) == http.StatusNotFound {
		return failed(exitData, "there is no node '%s'", node)
	}
	return err
}
