package auth

import (
	"context"
	"fmt"
	"net/netip"
	"time"
)

// A Backend is a source of users and of their permissions. Its methods may be called from any goroutine. They may
// block, but not beyond the end of ctx.
type Backend interface {
	// Login returns the account that the credentials identify. The account is nil unless the verdict is Allowed.
	Login(ctx context.Context, c Credentials) (*Account, Verdict)
	// Close releases connections and timers.
	Close()
}

// Credentials identify a user.
type Credentials struct {
	Name     string
	Password string // or a token
	// Verified: a certificate or another back end has proved the name. Password is then only for back ends that take
	// permissions from it, and may be empty.
	Verified bool

	ClientID string // of MQTT; else "". The Rights of the login may depend on it

	scram     *SCRAM     // if not nil, Password is the client's last message
	signature *Signature // if not nil, it stands for Name and Password
}

// An Account is a user as one back end knows it. It is immutable, and sessions may share it.
type Account struct {
	Name    string
	Tags    []string
	Expires time.Time // zero: never
	Rights  Rights

	Fixed     bool // Rights answers at once, and always in the same way
	AllKeys   bool // Rights allows every key of the topic exchanges that it allows
	ByAddress bool // the answer for a vhost may depend on Question.Addr
}

// Rights decides the permissions of an account.
type Rights interface {
	// Check answers a question, whose strings it must not retain. Any goroutine may call it.
	Check(ctx context.Context, q Question) Verdict
}

// A Question asks for one permission.
type Question struct {
	Kind  Kind
	Op    Operation // not for a Vhost
	Vhost string
	Name  string     // of the queue or exchange; that of the default exchange is amq.default
	Key   string     // routing or binding key, for a Topic
	Addr  netip.Addr // of the client, for a Vhost and an account with ByAddress
	Tags  string     // of the session, separated by spaces

	ClientID string // of the session; set only in a Review and in explanations
	Topic    string // the topic or filter of MQTT for Key; set only in explanations
}

// String describes the permission as refusals do: "read access to queue 'q' in vhost '/'".
func (q Question) String() string {
	switch q.Kind {
	case Vhost:
		return fmt.Sprintf("access to vhost '%s'", q.Vhost)
	case Topic:
		return fmt.Sprintf("%s access to topic '%s' in exchange '%s' in vhost '%s'", q.Op, q.Key, q.Name, q.Vhost)
	}
	return fmt.Sprintf("%s access to %s '%s' in vhost '%s'", q.Op, q.Kind, q.Name, q.Vhost)
}

// An Outcome is the kind of a back end's answer.
type Outcome uint8

// The outcomes. Failed means that the back end could not decide, for example because its server is down.
const (
	Denied Outcome = iota
	Allowed
	Failed

	outcomes
)

// String returns the outcome's name in metrics and explanations.
func (o Outcome) String() string { return [outcomes]string{"denied", "allowed", "failed"}[o] }

// A Verdict is a back end's answer. Reason is for the log and for operators, and never contains a password or a token.
type Verdict struct {
	Outcome Outcome
	Reason  string
}

// Allow returns a positive Verdict, with a reason as from fmt.Sprintf.
func Allow(format string, a ...any) Verdict { return Verdict{Allowed, fmt.Sprintf(format, a...)} }

// Deny returns a negative Verdict, with a reason as from fmt.Sprintf.
func Deny(format string, a ...any) Verdict { return Verdict{Denied, fmt.Sprintf(format, a...)} }

// Fail returns the Verdict of a back end that could not decide.
func Fail(err error) Verdict { return Verdict{Failed, err.Error()} }
