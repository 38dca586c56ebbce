package auth

import (
	"context"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/container"
)

// A Review checks again the permissions that sessions have been granted and are still using. A Review asks a directory
// or a service each question only once. The zero value is ready for use, by one goroutine.
type Review struct{ outcomes map[reviewed]Outcome }

type reviewed struct {
	link     link
	user     string
	question Question
}

// Refusal returns the client's error if the back end of s now denies q, otherwise nil. A back end that fails takes
// nothing away. The caller need not be the session's goroutine. Refusal may wait for the back end.
func (r *Review) Refusal(s *Session, q Question) error {
	id := s.id.Load()
	if id == nil || q.Kind == Topic && id.account.AllKeys {
		return nil
	}
	if q.Kind == Vhost {
		q = s.vhostQuestion(q.Vhost)
	}
	q.Tags, q.ClientID = strings.Join(id.tags, " "), s.own.clientID
	if r.outcome(s, id, q) != Denied {
		return nil
	}
	return amqp.Errorf(amqp.AccessRefused, "%s refused for user '%s'", q.String(), s.UserName)
}

func (r *Review) outcome(s *Session, id *identity, q Question) Outcome {
	if !id.isRemote() {
		return id.account.Rights.Check(context.Background(), q).Outcome
	}
	key := reviewed{id.link, id.name, q}
	outcome, known := r.outcomes[key]
	if !known {
		outcome = s.store.backends.check(id, q).Outcome
		container.Put(&r.outcomes, key, outcome)
	}
	return outcome
}

// HasRemoteRights reports whether a directory or a service decides the session's permissions, so that they can change
// without the broker's knowledge. Any goroutine may call it.
func (s *Session) HasRemoteRights() bool {
	id := s.id.Load()
	return id != nil && id.isRemote()
}

func (id *identity) isRemote() bool {
	_, own := id.account.Rights.(ownRights)
	return !own && !id.account.Fixed
}

// Affected returns the users whose rights may change with an entry. A topic permission can take keys from the users
// with shorter names: see keyRule.
func Affected(e Entry) (users []string) {
	switch e := e.(type) {
	case User, AccessKey:
		return nil
	case TopicPermissionEntry:
		users = shorterNames(e.User)
	}
	return append(users, e.id().user)
}
