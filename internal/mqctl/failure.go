package mqctl

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/warrenmq/warren/internal/mgmt/client"
)

// Exit codes of RabbitMQ's tools, which are those of sysexits.h.
const (
	exitUsage       = 64 // invalid verb, option or number of arguments; operation not allowed in the node's state
	exitData        = 65 // invalid value of an argument
	exitNoUser      = 67
	exitUnavailable = 69 // refused by the node, a failed check, or no node
	exitSoftware    = 70
	exitLater       = 75 // timeout
	exitNoPerm      = 77 // not used by RabbitMQ's tools, which need no login
)

// A failure ends the program with an exit code, after printing its text to standard error.
type failure struct {
	code   int
	text   string
	before bool // the command was not started
}

func (f *failure) Error() string { return f.text }

// failed returns a failure in the usual format of RabbitMQ's tools.
func failed(code int, format string, args ...any) error {
	return &failure{code: code, text: "Error:\n" + fmt.Sprintf(format, args...)}
}

// badArguments returns a failure about an invalid command line, which ends with the verb's syntax.
func (c *call) badArguments(code int, format string, args ...any) error {
	return &failure{before: true, code: code, text: fmt.Sprintf("Error (argument validation): "+format, args...) +
		"\nArguments given:\n\t" + strings.Join(c.given, " ") + "\n\nUsage\n\n" + c.usage()}
}

// asFailure converts an error of a verb to a failure.
func (c *call) asFailure(err error) *failure {
	f := c.failureOf(err)
	if tools[c.program] == admin { // rabbitmqadmin has one exit code, and marks errors with asterisks
		text := strings.TrimPrefix(strings.TrimPrefix(f.text, "Error:\n"), "Error: ")
		return &failure{code: 1, text: "*** " + text + "\n", before: f.before}
	}
	return f
}

func (c *call) failureOf(err error) *failure {
	var f *failure
	var refused *client.Refusal
	var unreachable *client.Unreachable
	switch {
	case errors.As(err, &f):
		return f
	case errors.Is(err, context.DeadlineExceeded):
		milliseconds := 1000 * c.flags.Float64("timeout")
		text := fmt.Sprintf("Error: operation %s timed out. Timeout value used: %.0f", c.verb.name, milliseconds)
		return &failure{exitLater, text, false}
	case errors.Is(err, context.Canceled):
		return &failure{exitLater, "interrupted", false}
	case starting(err):
		return &failure{exitUnavailable, "Error: " + err.Error(), true}
	case stopped(err):
		return &failure{exitUsage, "Error: this command requires the 'rabbit' app to be running on the target node. " +
			"Start it with '" + c.program + " start_app'.", true}
	case errors.As(err, &refused) && refused.Kind == "running":
		return &failure{exitUsage, "Error: this command requires the 'rabbit' app to be stopped on the target node. " +
			"Stop it with '" + c.program + " stop_app'.", true}
	case errors.As(err, &refused) && refused.Status == 401:
		hint := "Most commands need a user with the tag administrator."
		if refused.Kind == "not_authorized" {
			hint = "Give --username and the password in MQCTL_PASSWORD, or a valid token in MQCTL_TOKEN."
		} else if strings.Contains(refused.Reason, "refused for user") {
			hint = "An administrator can see why with 'mqctl user can'."
		}
		return &failure{exitNoPerm, "Error:\n" + c.api.Where() + " refuses: " + refused.Reason + "\n" + hint, true}
	case errors.As(err, &unreachable):
		return &failure{exitUnavailable, "Error: unable to perform an operation: " + unreachable.Error() +
			"\nIs it running? 'mqctl --data FOLDER ...' reaches a node on this machine, " +
			"'mqctl --url http://HOST:15672 --username USER ...' any other.", true}
	}
	return &failure{exitUnavailable, "Error:\n" + err.Error(), false}
}
