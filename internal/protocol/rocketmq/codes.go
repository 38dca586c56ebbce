package rocketmq

import (
	"errors"
	"fmt"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
)

// The codes of the clients' requests. Source: RocketMQ's RequestCode.
const (
	sendRequest           = 10
	pullRequest           = 11
	queryOffsetRequest    = 14
	commitRequest         = 15
	createTopicRequest    = 17
	searchRequest         = 29
	maxOffsetRequest      = 30
	minOffsetRequest      = 31
	heartbeatRequest      = 34
	unregisterRequest     = 35
	sendBackRequest       = 36
	endTransactionRequest = 37
	membersRequest        = 38
	lockRequest           = 41
	unlockRequest         = 42
	checkFilterRequest    = 46
	routeRequest          = 105
	shortSendRequest      = 310
	batchRequest          = 320
	replyRequest          = 324
	shortReplyRequest     = 325
	litePullRequest       = 361
)

// The codes of the broker's requests.
const (
	checkTransactionRequest = 39
	groupChangedRequest     = 40
	pushReplyRequest        = 326
)

// The codes of answers. Source: RocketMQ's ResponseCode.
const (
	success          = 0
	systemError      = 1
	busy             = 2
	notSupported     = 3
	illegalMessage   = 13 // clients do not try again
	notAvailable     = 14 // clients try again
	noPermission     = 16
	noTopic          = 17
	nothingNew       = 19
	nothingMatches   = 20
	offsetMoved      = 21
	noOffset         = 22
	malformedFilter  = 23
	noSubscription   = 24
	invalidParameter = 29
)

// A refusal is an error with the code of its answer.
type refusal struct {
	code int32
	text string
}

func (r *refusal) Error() string { return r.text }

func refusef(code int32, format string, args ...any) error {
	return &refusal{code, fmt.Sprintf(format, args...)}
}

// answerFor returns the code and the remark for an error. An error that is not about the request itself gets a code
// after which clients try again.
func answerFor(err error) (code int32, remark string) {
	if r, ok := errors.AsType[*refusal](err); ok {
		return r.code, r.text
	}
	if _, ok := errors.AsType[broker.ExistsError](err); ok {
		return invalidParameter, err.Error()
	}
	if refused, ok := errors.AsType[*auth.LoginError](err); ok && refused.Undecided {
		return notAvailable, refused.Reply.Text
	}
	switch e, ok := errors.AsType[*amqp.Error](err); {
	case !ok:
		return notAvailable, err.Error()
	case e.Code == amqp.AccessRefused || e.Code == amqp.NotAllowed:
		return noPermission, e.Text
	case e.Code == amqp.PreconditionFailed:
		return invalidParameter, e.Text
	default:
		return notAvailable, e.Text
	}
}

var errNoMemory = refusef(busy, "the user's connections have no memory left")
