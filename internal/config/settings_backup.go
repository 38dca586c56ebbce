package config

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/robfig/cron/v3"
)

// Backup configures the backups that the node makes itself.
type Backup struct {
	Location string // a folder or s3://BUCKET/PREFIX; "": the node makes none
	Schedule string // as in a crontab; "": only on request
	KeepLast int    // 0: all
	KeyFile  string // "": no encryption
	MaxRate  int64  // bytes a second; 0: no limit
}

// Next returns the first time of the schedule after t, or the zero time if there is none.
func (b Backup) Next(t time.Time) time.Time {
	s, err := cron.ParseStandard(b.Schedule)
	if err != nil {
		return time.Time{}
	}
	return s.Next(t.Local())
}

func backups() []Setting {
	return []Setting{
		{Key: "warren.backup.location",
			Doc: "Folder, or `s3://BUCKET/PREFIX`, to which the node " +
				"[writes backups](../guides/backup.md#regular-backups).",
			Set: Text(func(c *Config) *string { return &c.Backup.Location })},
		{Key: "warren.backup.schedule",
			Doc: "When the node makes a backup, in its time zone: the five fields of a crontab, such as " +
				"`30 2 * * *`, or `@daily`. If several nodes have a schedule, one of them makes each backup.",
			Set: backupSchedule},
		{Key: "warren.backup.keep_last",
			Doc: "Number of complete backups that stay after each of these backups. If it is not set, all stay.",
			Set: Number(1, math.MaxInt32, func(c *Config) *int { return &c.Backup.KeepLast })},
		{Key: "warren.backup.key_file", Doc: "File from `mqctl create_backup_key`, which encrypts these backups.",
			Set: Text(func(c *Config) *string { return &c.Backup.KeyFile })},
		{Key: "warren.backup.max_rate", Doc: "Most bytes of messages that such a backup reads in a second.",
			Set: Bytes(1, math.MaxInt64, func(c *Config) *int64 { return &c.Backup.MaxRate })},
	}
}

func backupSchedule(c *Config, _, value string) error {
	c.Backup.Schedule = value
	// The nodes must agree on the times, so these depend neither on a node's start nor on more than its clock.
	if strings.Contains(value, "=") || strings.HasPrefix(value, "@every") ||
		value != "" && c.Backup.Next(time.Now()).IsZero() {
		return fmt.Errorf("%q is no schedule such as '30 2 * * *' (minute, hour, day, month, weekday) or @daily", value)
	}
	return nil
}
