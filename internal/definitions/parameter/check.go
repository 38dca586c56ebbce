// Package parameter validates the values that can be set by name at run time: limits, and the parameters of shovels and
// federation. Values are from JSON (see internal/definitions/term), and errors have RabbitMQ's texts. internal/broker
// and internal/auth store the values.
package parameter

import (
	"fmt"
	"slices"
	"strings"

	"github.com/warrenmq/warren/internal/definitions/term"
)

// An Error describes an invalid value.
type Error struct{ text string }

// Error returns the text that RabbitMQ's management API replies with.
func (e *Error) Error() string { return e.text }

// Invalid returns an Error with the given faults, nil if there are none.
func Invalid(faults ...string) error {
	if len(faults) == 0 {
		return nil
	}
	return &Error{"Validation failed\n\n" + strings.Join(faults, "\n") + "\n"}
}

// Names of limits. Users have all but MaxQueues and MaxBytes. A negative limit means no limit.
const (
	MaxConnections = "max-connections"
	MaxQueues      = "max-queues"
	MaxChannels    = "max-channels"

	MaxPublishRate      = "max-publish-rate"       // messages a second
	MaxPublishBytesRate = "max-publish-bytes-rate" // bytes of bodies and large headers a second
	MaxDeliverRate      = "max-deliver-rate"       // messages a second; also a key of policies
	MaxBytes            = "max-bytes"              // of bodies in all queues and streams
)

// The names of the limits that vhosts and users can have. The caller must not change the slices.
var (
	UserLimits  = []string{MaxConnections, MaxChannels, MaxPublishRate, MaxPublishBytesRate, MaxDeliverRate}
	VHostLimits = slices.Concat(UserLimits, []string{MaxQueues, MaxBytes})
)

// IsRate reports whether a limit is a rate.
func IsRate(name string) bool {
	return name == MaxPublishRate || name == MaxPublishBytesRate || name == MaxDeliverRate
}

// CheckVHostLimits validates the limits of a vhost.
func CheckVHostLimits(limits map[string]any) error {
	return Invalid(checkLimits("limits", limits, VHostLimits...)...)
}

// CheckUserLimits validates the limits of a user.
func CheckUserLimits(limits map[string]any) error {
	if faults := checkLimits("user-limits", limits, UserLimits...); len(faults) > 0 {
		return &Error{strings.Join(faults, "\n")} // without the heading, as in RabbitMQ
	}
	return nil
}

func checkLimits(what string, limits map[string]any, known ...string) (faults []string) {
	unknown := make(map[string]any)
	for name, v := range limits {
		if n, ok := v.(int64); !slices.Contains(known, name) {
			unknown[name] = v
		} else if !ok {
			kind := "number" // RabbitMQ's text for its own limits
			if IsRate(name) || name == MaxBytes {
				kind = "whole number"
			}
			if name == MaxBytes || name == MaxPublishBytesRate {
				kind += ` or a size such as "10GB"`
			}
			faults = append(faults, fmt.Sprintf("%s should be a %s, actually was %s", name, kind, term.JSONErlang(v)))
		} else if n == 0 && IsRate(name) { // its clients would wait forever
			faults = append(faults, name+" should be at least 1, or negative for no limit")
		}
	}
	slices.Sort(faults)
	if len(unknown) > 0 {
		faults = append([]string{fmt.Sprintf("Unrecognised terms %s in %s", term.Pairs(unknown), what)}, faults...)
	}
	return faults
}
