package config

import (
	"fmt"
	"time"
)

// Doctor configures the diagnosis that mqctl doctor, the overview and the metrics show.
type Doctor struct {
	Threshold time.Duration // for which a condition must last before it is a finding; at least a second

	// Regular expressions for names; "" matches no name.
	IgnoredQueues, IgnoredExchanges string
	BackupAge                       time.Duration // above which the last backup is a finding; 0: not set
}

func doctor() []Setting {
	return []Setting{
		{Key: "warren.doctor.threshold", Default: "30", Live: true,
			Doc: "Time after which `mqctl doctor` reports a message that stays unacknowledged, a backlog that grows, " +
				"and similar conditions: seconds, or a duration such as `5m`.",
			Set: doctorThreshold},
		{Key: "warren.doctor.ignored_queues", Live: true,
			Doc: "Regular expression for the queues and groups whose consumers and backlogs " +
				"`mqctl doctor` does not report.",
			Set: pattern(func(c *Config) *string { return &c.Doctor.IgnoredQueues })},
		{Key: "warren.doctor.ignored_exchanges", Live: true,
			Doc: "Regular expression for the exchanges whose unroutable messages `mqctl doctor` does not report. " +
				"The default exchange is called `amq.default`.",
			Set: pattern(func(c *Config) *string { return &c.Doctor.IgnoredExchanges })},
		{Key: "warren.doctor.backup_age", Live: true,
			Doc: "Age of the last complete backup at which `mqctl doctor` warns: seconds, or a duration such as " +
				"`170h`. If it is not set, a backup is due as `warren.backup.schedule` says, or else after a day, " +
				"and there is no warning before the first backup.",
			Set: duration(time.Second, func(c *Config) *time.Duration { return &c.Doctor.BackupAge })},
	}
}

func doctorThreshold(c *Config, part, value string) error {
	err := duration(time.Second, func(c *Config) *time.Duration { return &c.Doctor.Threshold })(c, part, value)
	if err == nil && (c.Doctor.Threshold < time.Second || c.Doctor.Threshold > 24*time.Hour) {
		return fmt.Errorf("%q is not between 1 second and 24 hours", value)
	}
	return err
}
