package amqp1

import (
	"errors"
	"fmt"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/amqp/amqp10"
)

// The error conditions. Spec: 2.8.15 to 2.8.18, and 4.5.8.
const (
	internalError      amqp10.Symbol = "amqp:internal-error"
	notFound           amqp10.Symbol = "amqp:not-found"
	unauthorized       amqp10.Symbol = "amqp:unauthorized-access"
	decodeError        amqp10.Symbol = "amqp:decode-error"
	limitExceeded      amqp10.Symbol = "amqp:resource-limit-exceeded"
	notAllowed         amqp10.Symbol = "amqp:not-allowed"
	invalidField       amqp10.Symbol = "amqp:invalid-field"
	notImplemented     amqp10.Symbol = "amqp:not-implemented"
	resourceLocked     amqp10.Symbol = "amqp:resource-locked"
	preconditionFailed amqp10.Symbol = "amqp:precondition-failed"
	resourceDeleted    amqp10.Symbol = "amqp:resource-deleted"
	illegalState       amqp10.Symbol = "amqp:illegal-state"

	connectionForced amqp10.Symbol = "amqp:connection:forced"
	framingError     amqp10.Symbol = "amqp:connection:framing-error"

	handleInUse      amqp10.Symbol = "amqp:session:handle-in-use"
	unattachedHandle amqp10.Symbol = "amqp:session:unattached-handle"

	transferLimitExceeded amqp10.Symbol = "amqp:link:transfer-limit-exceeded"
	messageSizeExceeded   amqp10.Symbol = "amqp:link:message-size-exceeded"

	unknownTransaction  amqp10.Symbol = "amqp:transaction:unknown-id"
	transactionRollback amqp10.Symbol = "amqp:transaction:rollback"
)

// A fault is an error for the client. The place where it is handled decides what the fault ends.
type fault amqp10.Error

// descriptionMax limits the description of a fault, in bytes. A description may quote any amount of the client's input,
// and a transaction keeps its first fault.
const descriptionMax = 1024

func faultf(condition amqp10.Symbol, format string, args ...any) *fault {
	description := fmt.Sprintf(format, args...)
	if len(description) > descriptionMax {
		description = strings.Clone(description[:descriptionMax])
	}
	return &fault{Condition: condition, Description: description}
}

func (f *fault) Error() string { return string(f.Condition) + ": " + f.Description }

// conditions has the conditions for the reply codes of AMQP 0-9-1, which the broker's errors have.
var conditions = map[amqp.Code]amqp10.Symbol{
	amqp.AccessRefused:      unauthorized,
	amqp.NotFound:           notFound,
	amqp.ResourceLocked:     resourceLocked,
	amqp.PreconditionFailed: preconditionFailed,
	amqp.ConnectionForced:   connectionForced,
	amqp.SyntaxError:        decodeError,
	amqp.CommandInvalid:     invalidField,
	amqp.ResourceError:      limitExceeded,
	amqp.NotAllowed:         notAllowed,
	amqp.NotImplemented:     notImplemented,
}

// faultOf returns the fault for any error.
func faultOf(err error) *fault {
	if f, ok := errors.AsType[*fault](err); ok {
		return f
	}
	e, ok := errors.AsType[*amqp.Error](err)
	if !ok {
		return faultf(internalError, "%v", err)
	}
	if condition, ok := conditions[e.Code]; ok && !e.Transient {
		return faultf(condition, "%s", e.Text)
	}
	return faultf(internalError, "%s", e.Text)
}

// errCutOff closes a connection whose node has no majority. Clients reconnect after this condition, and repeat their
// open requests. They take the refusal of a link or of a message for final.
var errCutOff = faultf(connectionForced, "this node is cut off from its cluster; try again, or at another node")

// turnsAway reports whether err, which may be nil, is answered with errCutOff.
func (c *conn) turnsAway(err error) bool { return c.Transient(err) && c.InOutage() }

// encodeFault returns the field error of a performative; nil if err is nil. The description is cut so that the frame
// fits the client's limit.
func (c *conn) encodeFault(err error) amqp10.Raw {
	if err == nil {
		return nil
	}
	const otherBytes = 192
	e := amqp10.Error(*faultOf(err))
	most := min(c.sendMax-otherBytes, descriptionMax)
	e.Description = strings.ToValidUTF8(e.Description[:min(len(e.Description), most)], "?")
	return amqp10.Encode(&e)
}
