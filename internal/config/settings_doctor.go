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
}

func doctor() []Setting {
	return []Setting{
		{Key: "warren.doctor.threshold", Default: "30", Live: true,
			Doc: "Time after which `mqctl doctor` reports a message that stays unacknowledged, a backlog that grows, " +
				"and similar conditions: seconds, or a duration such as `5m`.",
			Set: doctorThreshold},
		{Key: "warren.doctor.ignored_queues", Live: true,
			Doc: "Regular expression for the queues whose consumers and backlogs `mqctl doctor` does not report.",
			Set: pattern(func(c *Config) *string { return &c.Doctor.IgnoredQueues })},
		{Key: "warren.doctor.ignored_exchanges", Live: true,
			Doc: "Regular expression for the exchanges whose unroutable messages `mqctl doctor` does not report. " +
				"The default exchange is called `amq.default`.",
			Set: pattern(func(c *Config) *string { return &c.Doctor.IgnoredExchanges })},
	}
}

func doctorThreshold(c *Config, part, value string) error {
	err := duration(time.Second, func(c *Config) *time.Duration { return &c.Doctor.Threshold })(c, part, value)
	if err == nil && (c.Doctor.Threshold < time.Second || c.Doctor.Threshold > 24*time.Hour) {
		return fmt.Errorf("%q is not between 1 second and 24 hours", value)
	}
	return err
}
