package mqctl

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/warrenmq/warren/internal/broker/catalog"
	"github.com/warrenmq/warren/internal/mqctl/backup"
)

var restoreVerb = verb{name: "restore", group: backupGroup, args: "<location>",
	about: "Adds a backup, or a part of it, to a running broker",
	more: `
It takes the newest backup that covers what -p and --queue name. It replaces nothing that exists: if a queue exists, the
exit code is 70. Everything appears at once, or nothing does. The command ends when the mirrors have the messages.
See docs/guides/backup.md.

    $ mqctl restore /var/backups/warren
    $ mqctl restore /var/backups/warren -p shop --to-vhost shop-copy
    $ mqctl restore /var/backups/warren --at 'today 14:00' --queue orders --as orders.old --dry-run`,
	flags: []cli.Flag{
		&cli.StringFlag{Name: "id", Usage: "restore the backup with this `ID`"},
		&cli.StringFlag{Name: "at", Usage: "restore the last backup that had ended at a `TIME`, such as " +
			"'yesterday 14:00' or 2026-12-25T14:00:00Z"},
		&cli.StringFlag{Name: "to-vhost", Usage: "restore the vhost of -p under another `NAME`"},
		&cli.StringFlag{Name: "queue", Usage: "restore only the queue, topic or exchange with this `NAME`, " +
			"and what belongs to it; may be repeated"},
		&cli.StringFlag{Name: "as", Usage: "restore that queue or topic under another `NAME`, without its bindings"},
		&cli.BoolFlag{Name: "with-links", Usage: "restore shovels and federation upstreams too; they start at once"},
		&cli.BoolFlag{Name: "skip-existing", Usage: "leave out the queues that exist"},
		&cli.BoolFlag{Name: "skip-damaged", Usage: "leave out the queues that are damaged or missing in the backup"},
		&cli.BoolFlag{Name: "skip-refused", Usage: "leave out the definitions that the broker refuses"},
		&cli.BoolFlag{Name: "dry-run", Usage: "read and check everything, and change nothing"},
		keyFileFlag, maxRateFlag,
	},
	run: restoreBackup,
}

// valuesOf returns all values of a repeated option. A cli.StringSliceFlag would split names at commas.
func (c *call) valuesOf(name string) (values []string) {
	for _, option := range c.options {
		if value, ok := strings.CutPrefix(option, "--"+name+"="); ok {
			values = append(values, value)
		}
	}
	return values
}

func (c *call) restoreOptions() (o backup.RestoreOptions, err error) {
	f := c.flags
	o = backup.RestoreOptions{
		ToVHost: f.String("to-vhost"), Queues: c.valuesOf("queue"), As: f.String("as"),
		WithLinks: f.Bool("with-links"), SkipExisting: f.Bool("skip-existing"), SkipDamaged: f.Bool("skip-damaged"),
		SkipRefused: f.Bool("skip-refused"), DryRun: f.Bool("dry-run"),
	}
	if c.oneVHost || o.Queues != nil {
		o.VHost = c.vhost
	}
	empty := func(name string) bool { return f.IsSet(name) && f.String(name) == "" }
	switch {
	case slices.ContainsFunc([]string{"vhost", "to-vhost", "as", "id", "at"}, empty):
		return o, c.badArguments(exitData, "the value of an option is empty")
	case len(o.As) > math.MaxUint8 || len(o.ToVHost) > math.MaxUint8:
		return o, c.badArguments(exitData, "a name has at most 255 bytes")
	case strings.HasPrefix(o.As, "amq."):
		return o, c.badArguments(exitData, "names that begin with amq. are reserved")
	case o.ToVHost != "" && o.VHost == "":
		return o, c.badArguments(exitUsage, "--to-vhost needs -p, for the vhost in the backup")
	case o.As != "" && len(o.Queues) != 1:
		return o, c.badArguments(exitUsage, "--as needs exactly one --queue")
	case f.IsSet("id") && f.IsSet("at"):
		return o, c.badArguments(exitUsage, "give either --id or --at")
	}
	return o, nil
}

// chooseBackup returns the backup that the options name. It never passes over a backup that it cannot read.
func (c *call) chooseBackup(repo *backup.Repository, o *backup.RestoreOptions) (*backup.Manifest, error) {
	var at time.Time
	if text := c.flags.String("at"); text != "" {
		var ok bool
		at, ok = localTime(text, time.Now(), time.Now())
		if exact, err := time.Parse(time.RFC3339, text); err == nil {
			at, ok = exact, true
		}
		if !ok {
			return nil, c.badArguments(exitData, "--at needs a time such as 'yesterday 14:00' or 2026-12-25T14:00:00Z")
		}
	}
	ids, err := repo.IDs(c)
	switch id := c.flags.String("id"); {
	case err != nil:
		return nil, err
	case len(ids) == 0:
		return nil, failed(exitData, "%s has no backups", repo)
	case id != "" && !slices.Contains(ids, id):
		return nil, failed(exitData, "there is no backup '%s'; 'mqctl list_backups' lists them", id)
	case id != "":
		return repo.Load(c, id)
	}
	var newest *backup.Manifest
	for _, id := range slices.Backward(ids) {
		if !at.IsZero() && backup.Began(id).After(at) {
			continue
		}
		m, err := repo.Load(c, id)
		switch {
		case errors.Is(err, backup.ErrDamaged):
			return nil, fmt.Errorf("%w; --id names another backup", err)
		case err != nil:
			return nil, err
		case !at.IsZero() && m.Ended.After(at):
		case o.Covers(m):
			return m, nil
		case newest == nil:
			newest = m // the restore says what it lacks, or restores all that it has
		}
	}
	if newest == nil {
		return nil, failed(exitData, "no backup had ended at %s", at.Format(time.RFC3339))
	}
	return newest, nil
}

func restoreBackup(c *call) error {
	shown := c.progress("restored", 0)
	defer shown.end()
	o, err := c.restoreOptions()
	if err == nil {
		o.Options, err = c.transferOptions(shown)
	}
	if err != nil {
		return err
	}
	repo, err := c.openExistingBackups()
	if err != nil {
		return err
	}
	m, err := c.chooseBackup(repo, &o)
	if err != nil {
		return backupFailure(err)
	}
	c.say("Restoring backup %s of %s ...", m.ID, m.Cluster)
	done, err := repo.Restore(c, c.api, m, o)
	if err != nil {
		return restoreFailure(err)
	}
	shown.end()
	if err := c.printRestored(m, done, o.DryRun); err != nil || o.DryRun {
		return err
	}
	told := false
	err = done.AwaitMirrors(c, c.api, func() {
		if !told {
			told = true
			c.say("Waiting until the mirrors have the messages ...")
			c.out.flush()
		}
	})
	if err != nil {
		return failed(exitUnavailable, "the queues are restored, but not all their mirrors are in sync: %v", err)
	}
	return nil
}

// listedMax is the number of problems that an error names.
const listedMax = 20

// someOf returns the first lines of a list, as one text.
func someOf[T any](list []T) string {
	var lines []string
	for _, item := range list[:min(len(list), listedMax)] {
		lines = append(lines, escaped(fmt.Sprint(item)))
	}
	if more := len(list) - listedMax; more > 0 {
		lines = append(lines, fmt.Sprintf("and %d more", more))
	}
	return strings.Join(lines, "\n")
}

// restoreFailure adds the remedy to an error of a restore.
func restoreFailure(err error) error {
	var conflict *backup.Conflict
	var refused *backup.Refused
	switch {
	case errors.As(err, &conflict) && conflict.Existing != nil:
		return failed(exitSoftware, "nothing is restored, because these exist:\n%s\n"+
			"--queue NAME --as OTHER and -p VHOST --to-vhost OTHER restore under another name; "+
			"--skip-existing restores the rest.", someOf(conflict.Existing))
	case errors.As(err, &conflict):
		return failed(exitSoftware, "nothing is restored, because policies of the backup would change these:\n%s\n"+
			"--queue NAME restores a queue without policies; -p VHOST --to-vhost OTHER restores into another vhost.",
			someOf(conflict.Affected))
	case errors.As(err, &refused):
		return failed(exitData, "nothing is restored, because the broker refuses these:\n%s\n"+
			"--skip-refused restores the rest.", someOf(refused.Reasons))
	case errors.Is(err, backup.ErrIncomplete):
		return failed(exitUnavailable, "%v\nDelete the restored queues and repeat the command. If they are in use, "+
			"--skip-existing adds the rest, except for the delayed messages that are due.", err)
	case errors.As(err, new(*backup.LogError)):
		return failed(exitUnavailable, "nothing is restored, because the backup is damaged or incomplete:\n%s\n"+
			"--id names another backup; --skip-damaged restores the rest.", someOf(strings.Split(err.Error(), "\n")))
	}
	return backupFailure(err)
}

// printRestored prints what a restore has done, and all that an operator would not expect.
func (c *call) printRestored(m *backup.Manifest, done *backup.Restored, dryRun bool) error {
	var messages, expired, overLimit int64
	var notes []string
	streams := []object{}
	note := func(format string, args ...any) { notes = append(notes, escaped(fmt.Sprintf(format, args...))) }
	for _, l := range done.Logs {
		messages, expired, overLimit = messages+l.Messages, expired+l.Expired, overLimit+l.OverLimit
		if l.Expired > 0 {
			note("%s: the time to live of %s is over", l.Owner, counted(l.Expired, "message"))
		}
		if l.OverLimit > 0 {
			note("%s: its length limit drops %s", l.Owner, counted(l.OverLimit, "message"))
		}
		if l.Unreadable > 0 {
			note("%s: the backup lacks %s that the broker could not read",
				l.Owner, counted(int64(l.Unreadable), "record"))
		}
		if l.Kind == catalog.KindStream && l.NextOffset > 0 {
			note("%s: the last offset is %d; later offsets will be used again", l.Owner, l.NextOffset-1)
			streams = append(streams, object{"vhost": l.VHost, "name": l.Name, "last_offset": l.NextOffset - 1})
		}
	}
	for _, what := range done.Skipped {
		note("Left out: %s", what)
	}
	for _, what := range done.Kept {
		note("Kept as it is, although the backup differs: %s", what)
	}
	for _, what := range done.Added {
		note("New in an existing vhost: %s", what)
	}
	if done.Links > 0 {
		note("Left out: %s; --with-links restores shovels and federation upstreams", counted(int64(done.Links), "link"))
	}
	verb := map[bool]string{false: "Restored", true: "Would restore"}[dryRun]
	sentence := fmt.Sprintf("%s %s in %s.", verb, counted(messages, "message"), counted(int64(done.Queues), "queue"))
	return c.answer(strings.Join(append(notes, sentence), "\n"), object{
		"id": m.ID, "dry_run": dryRun, "queues": done.Queues, "messages": messages, "expired": expired,
		"over_limit": overLimit, "streams": streams, "links_left_out": done.Links,
		"left_out": append([]string{}, done.Skipped...), "kept": append([]string{}, done.Kept...),
		"new_in_existing_vhosts": append([]string{}, done.Added...),
	})
}
