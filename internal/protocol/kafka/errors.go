package kafka

import (
	"errors"
	"fmt"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
)

// Kafka's error codes, besides those of package groups. Source: "Kafka protocol guide", Error Codes.
const (
	offsetOutOfRange          = 1
	corruptMessage            = 2
	unknownTopic              = 3 // or partition
	leaderNotAvailable        = 5
	notLeader                 = 6
	requestTimedOut           = 7
	messageTooLarge           = 10
	metadataTooLarge          = 12
	coordinatorNotAvailable   = 15
	invalidTopic              = 17
	notEnoughReplicas         = 19
	invalidAcks               = 21
	invalidGroupID            = 24
	invalidSessionTimeout     = 26
	topicNotAuthorized        = 29
	invalidTimestamp          = 32
	unsupportedMechanism      = 33
	illegalSASLState          = 34
	unsupportedVersion        = 35
	topicExists               = 36
	invalidPartitions         = 37
	invalidReplication        = 38
	invalidConfig             = 40
	invalidRequest            = 42
	policyViolation           = 44
	outOfOrderSequence        = 45
	invalidProducerEpoch      = 47
	invalidTransactionTimeout = 50
	securityDisabled          = 54
	notAttempted              = 55
	storageError              = 56
	authenticationFailed      = 58
	unknownFetchSession       = 70
	memberIDRequired          = 79
	subscribedToTopic         = 86
	invalidRecord             = 87
	unstableOffset            = 88
	unknownTopicID            = 100
	unknownTransactionalID    = 105
	unsupportedAssignor       = 112
	mismatchedEndpoint        = 114
	invalidRecordState        = 121
	unknownShareSession       = 122
	invalidShareEpoch         = 123
	invalidRegex              = 128
	shareSessionLimit         = 133
)

// A refusal is an error with its code in Kafka's protocol.
type refusal struct {
	code int16
	text string
}

func (r *refusal) Error() string { return r.text }

func refuse(code int16, format string, args ...any) error {
	return &refusal{code, fmt.Sprintf(format, args...)}
}

// codeOf returns the error code for an error, which may be nil. An error that is not about the request itself gets the
// code otherwise, after which clients try again.
func codeOf(err error, otherwise int16) int16 {
	if err == nil {
		return 0
	}
	if r, ok := errors.AsType[*refusal](err); ok {
		return r.code
	}
	if _, ok := errors.AsType[broker.ExistsError](err); ok {
		return invalidTopic
	}
	switch e, ok := errors.AsType[*amqp.Error](err); {
	case ok && e.Code == amqp.AccessRefused:
		return topicNotAuthorized
	case ok && e.Code == amqp.PreconditionFailed:
		return policyViolation
	}
	return otherwise
}

// outcomeOf returns the code and the message for the outcome of an administrative request.
func outcomeOf(err error) (code int16, message *string) {
	if err == nil {
		return 0, nil
	}
	return codeOf(err, requestTimedOut), messageOf(err)
}

// messageOf returns the text of an error for a client.
func messageOf(err error) *string {
	if e, ok := errors.AsType[*amqp.Error](err); ok {
		return &e.Text
	}
	return new(err.Error())
}
