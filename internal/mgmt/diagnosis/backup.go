package diagnosis

import (
	"cmp"
	"fmt"
	"time"

	"github.com/warrenmq/warren/internal/broker/transfer"
)

// checkBackup looks for a backup that is overdue, or that this node has failed to make.
func (p *pass) checkBackup() {
	const takes = 2 * time.Hour // what a backup may take
	recorded, most := transfer.LastBackup(p.opt.Broker), p.cfg.Doctor.BackupAge
	last := time.Unix(recorded, 0)
	due := cmp.Or(p.cfg.Backup.Next(last), last.Add(24*time.Hour)).Add(takes)
	if most > 0 {
		due = last.Add(most)
	}
	f := Finding{
		Problem:  "There has never been a complete backup.",
		Cause:    "The job that makes the backups does not run, or fails.",
		Remedy:   "Read the job's output. If backups are rarer than this by design, raise warren.doctor.backup_age.",
		Commands: []string{mqctl("backup status")},
	}
	var since time.Time
	if recorded != 0 {
		f.Problem, since = fmt.Sprintf("The last complete backup ended %s ago.", p.spanSince(last)), last
	}
	if (recorded != 0 || most > 0) && p.now.After(due) {
		p.report(backupOverdue, since, f)
	}
	if reason, at := p.opt.BackupFailure(); reason != "" && at.Unix() >= recorded {
		p.report(backupFailed, at, Finding{
			Problem:  fmt.Sprintf("Node %s could not make a complete backup %s ago.", p.opt.Node, p.spanSince(at)),
			Cause:    "The error was: " + reason + ".",
			Remedy:   "Remove the cause, and start a backup.",
			Commands: []string{mqctl("backup status"), mqctl("backup start")},
		})
	}
}
