package stomp

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/warrenmq/warren/amqp"
)

// A fault is the content of an ERROR frame.
type fault struct {
	kind string // the header message
	text string // the body
}

// The kinds of faults that are not errors of the broker. RabbitMQ has the same texts where it has such a fault.
const (
	badFrame            = "Bad frame"
	frameTooLarge       = "Frame too large"
	badCommand          = "Bad command"
	illegalCommand      = "Illegal command"
	badConnect          = "Bad CONNECT"
	versionMismatch     = "Version mismatch"
	invalidHeader       = "Invalid header"
	missingDestination  = "Missing destination"
	unknownDestination  = "Unknown destination"
	invalidDestination  = "Invalid destination"
	duplicateID         = "Duplicated subscription identifier"
	noSubscription      = "No subscription found"
	endedSubscription   = "Subscription not found"
	cancelled           = "Server cancelled subscription"
	missingTransaction  = "Missing transaction"
	badTransaction      = "Bad transaction"
	transactionInDoubt  = "Transaction in doubt"
	messageRefused      = "Message refused"
	messagesUnconfirmed = "Messages not confirmed"
)

func faultf(kind, format string, args ...any) *fault {
	return &fault{kind, fmt.Sprintf(format, args...)}
}

// Error returns the text for the log.
func (f *fault) Error() string { return f.kind + ": " + f.text }

// faultOf returns the fault for any error.
func faultOf(err error) *fault {
	if f, ok := errors.AsType[*fault](err); ok {
		return f
	}
	e, ok := errors.AsType[*amqp.Error](err)
	if !ok {
		e = amqp.Errorf(amqp.InternalError, "%v", err)
	}
	return &fault{strings.ToLower(e.Code.String()), e.Code.String() + " - " + e.Text}
}

// errHeader returns the fault for a header whose value is not what is wanted.
func errHeader(name, value, wanted string) error {
	return faultf(invalidHeader, "the header %s is %s, and must be %s", name, quote(value), wanted)
}

// errNoMemory returns the error for an object that exceeds the user's budget.
func errNoMemory(object string) error {
	return amqp.Errorf(amqp.ResourceError, "the user's memory budget (warren.budget.connections) has no room for %s",
		object)
}

// quote returns the start of a client's text, in quotes.
func quote(s string) string {
	const most = 300 // bytes
	if len(s) > most {
		return strconv.Quote(s[:most]) + "..."
	}
	return strconv.Quote(s)
}

// appendError appends an ERROR. receipt is the header of that name in the frame that has caused the fault, or "".
func (v version) appendError(b []byte, f *fault, receipt string) []byte {
	b = v.appendHeader(append(b, "ERROR\n"...), "message", f.kind)
	if receipt != "" {
		b = v.appendHeader(b, "receipt-id", receipt)
	}
	if f.kind == versionMismatch { // Spec: "Protocol Negotiation"
		b = v.appendHeader(b, "version", strings.Join(versionNames[:], ","))
	}
	b = appendLength(append(b, "content-type:text/plain\n"...), len(f.text)+1)
	return append(append(b, f.text...), '\n', 0)
}
