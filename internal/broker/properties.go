package broker

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker/reply"
	"github.com/warrenmq/warren/queue/record"
	"github.com/warrenmq/warren/queue/system"
)

// accept validates the properties of m. It returns m, or a replacement whose only reference belongs to the caller. The
// replacement has no BCC header, and has replyTo in place of reply.Queue. replyTo is "" if the client does not consume
// direct replies.
func (a Access) accept(
	m *amqp.Message, f *amqp.RawProperties, msg *exchange.Msg, replyTo string,
) (*amqp.Message, error) {
	bcc, err := a.CheckProperties(m, f, msg)
	if err != nil {
		return nil, err
	}
	asks := string(f.ReplyTo) == reply.Queue
	if asks && replyTo == "" {
		return nil, amqp.Errorf(amqp.PreconditionFailed, "fast reply consumer does not exist")
	}
	if !record.KeysFit(bcc) && routedLater(a.VHost, m) {
		return nil, errLongBCC()
	}
	if !asks && bcc == nil {
		return m, nil
	}
	p, err := amqp.ParseProperties(m.Header)
	if err != nil {
		return nil, err
	}
	if asks {
		p.ReplyTo = replyTo
	}
	if bcc != nil {
		p.Headers = p.Headers.Without("BCC")
	}
	out, err := m.Derive(m.Address, amqp.AppendHeader(nil, &p, uint64(m.Size)))
	if err != nil {
		return nil, err
	}
	out.SetAnnotations(m.Annotations().WithBCC(bcc))
	return out, nil
}

func errLongBCC() error {
	return amqp.Errorf(amqp.PreconditionFailed,
		"invalid header 'BCC': a message that is routed later may have %d bytes of keys", record.KeysMax)
}

// routedLater reports whether m is routed from the log, because it waits for a decision or for its delay.
func routedLater(v *VHost, m *amqp.Message) bool {
	headers := amqp.Headers(m.Header)
	waits, _ := system.IsPrepared(headers)
	ms, _ := headers.Delay()
	return waits || ms > 0 && wasDelayed(v, m)
}

// CheckProperties validates the properties of m that the broker acts on, and copies the properties that routing needs
// to msg. The Key, Headers and timestamp of msg are already set. If m has a BCC header, bcc contains its keys. Messages
// with Plain properties need not be checked.
func (a Access) CheckProperties(m *amqp.Message, f *amqp.RawProperties, msg *exchange.Msg) (bcc []string, err error) {
	if f.UserID != nil && string(f.UserID) != a.User.UserName && !a.User.HasTag("impersonator") {
		return nil, amqp.Errorf(amqp.PreconditionFailed,
			"user_id property set to '%s' but authenticated user was '%s'", f.UserID, a.User.UserName)
	}
	if f.Expiration != nil && m.Expiration < 0 {
		return nil, amqp.Errorf(amqp.PreconditionFailed, "invalid expiration '%s': %s",
			f.Expiration, expirationFault(string(f.Expiration)))
	}
	msg.CorrelationID, msg.MessageID = amqp.StringView(f.Correlation), amqp.StringView(f.MessageID)
	if f.Headers == nil {
		return nil, nil
	}
	if err := m.CheckHeader(); err != nil {
		return nil, err
	}
	if _, ok := f.Headers.Delay(); !ok && wasDelayed(a.VHost, m) {
		v, _ := f.Headers.Value(amqp.DelayHeader)
		return nil, amqp.Errorf(amqp.PreconditionFailed,
			"invalid header '%s': '%v' of type '%s' is no number of milliseconds up to %d",
			amqp.DelayHeader, v, amqp.TypeName(v), int64(amqp.MaxExpiration))
	}
	for _, name := range [2]string{"CC", "BCC"} {
		v, ok := f.Headers.Value(name)
		if !ok {
			continue
		}
		array, ok := v.(amqp.Array)
		if !ok {
			return nil, amqp.Errorf(amqp.PreconditionFailed,
				"invalid message: {unacceptable_type_in_header,%q,%s}", name, amqp.TypeName(v))
		}
		keys := array.Strings()
		msg.ExtraKeys = append(msg.ExtraKeys, keys...)
		if name == "BCC" {
			bcc = append([]string{}, keys...) // not nil, also without keys
		}
	}
	return bcc, nil
}

// expirationFault returns the reason why an expiration is invalid, in RabbitMQ's wording.
func expirationFault(s string) string {
	n, err := strconv.ParseInt(s, 10, 64)
	switch {
	case errors.Is(err, strconv.ErrRange) || err == nil && n > amqp.MaxExpiration:
		return fmt.Sprintf("{value_too_large,%s}", s)
	case err == nil && n < 0:
		return fmt.Sprintf("{value_negative,%d}", n)
	case err == nil:
		return "{leftover_string,[]}"
	}
	digits := len(s) - len(strings.TrimLeft(s, "0123456789"))
	if digits == 0 {
		return "no_integer"
	}
	return fmt.Sprintf("{leftover_string,%q}", s[digits:])
}
