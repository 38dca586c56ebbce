package protocol

import (
	"errors"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
)

// A failure that passes is never answered as final, and never with silence. The request waits, or gets an answer after
// which real clients try again, or its connection is closed. This file says which failures pass; a protocol only
// translates them.
//
//	cause                              a request gets            a publish gets
//	an alarm, a rate                   -                         ErrHold: it waits
//	a leader that moves or has frozen  it waits for the next     the same
//	no majority, or no leader in time  an error with Transient   the Outcome Failed
//	a full queue or vhost              -                         the Outcome Rejected
//
//	protocol     Transient                             Failed                       Rejected
//	AMQP 0-9-1   closes the channel or connection      basic.nack                   basic.nack
//	AMQP 1.0     closes the connection if InOutage;    the same; else rejected      rejected
//	             else internal-error
//	MQTT 5       closes the connection, and never      0x97; closes if InOutage     0x97
//	MQTT 3         with a CONNACK or a SUBACK          closes the connection        closes the connection
//	STOMP        ERROR, which closes the connection    the same                     the same
//	Kafka        a retriable code, or a closed socket  NOT_LEADER_OR_FOLLOWER       KAFKA_STORAGE_ERROR
//	streams      STREAM_NOT_AVAILABLE                  the same                     it waits

// Transient reports whether the cause of err passes, so that the same request may succeed later or at another node. err
// may be nil.
func (s *Session) Transient(err error) bool {
	if refused, ok := errors.AsType[*auth.LoginError](err); ok {
		return refused.Undecided
	}
	e, ok := errors.AsType[*amqp.Error](err)
	if !ok {
		return false
	}
	switch e.Code {
	case amqp.InternalError, amqp.ResourceError, amqp.ConnectionForced:
		return !e.Limit
	case amqp.NotFound: // the other nodes may have declared the object meanwhile
		return e.Transient || s.CutOff()
	}
	return false
}

// CutOff reports whether this node lacks a majority of its cluster. Any goroutine may call it.
func (s *Session) CutOff() bool { return !s.service.Broker.KnowsRoutes() }

// InOutage reports whether a failure is due to this node's outage, and not to a single queue. A protocol then closes
// the connection, so that the client tries again, perhaps at another node. Any goroutine may call InOutage.
func (s *Session) InOutage() bool { return s.service.Broker.InOutage() }
