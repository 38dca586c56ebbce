package auth

import (
	"net/netip"
	"strings"

	"github.com/warrenmq/warren/internal/config"
)

// Authenticate asks the chain as a login from this machine would, and returns what each back end said. The session is
// nil if none accepts the credentials.
func (s *Store) Authenticate(c Credentials) (*Session, []Step) {
	id, steps := s.backends.login(s.backends.chain, c)
	if id == nil {
		return nil, steps
	}
	return s.newSession(id, "", netip.AddrFrom4([4]byte{127, 0, 0, 1})), steps
}

// Explain asks the back end that decides the session's permissions, and returns its answer with the reason. It ignores
// the answers that the session remembers. Any goroutine may call it.
func (s *Session) Explain(q Question) Verdict {
	id := s.id.Load()
	if id == nil {
		return Allow("the broker itself may do everything")
	}
	if q.Kind == Vhost {
		q = s.vhostQuestion(q.Vhost)
	} else if q.Name == "" {
		q.Name = defaultExchange
	}
	if q.Kind == Topic && q.Name == defaultExchange && s.Backends().Authz != config.BackendInternal {
		return Allow("only the broker's own users have topic permissions for the default exchange")
	}
	q.Tags = strings.Join(id.tags, " ")
	return s.store.backends.check(id, q)
}

// CurrentTags is like Tags, but any goroutine may call it.
func (s *Session) CurrentTags() []string {
	if id := s.id.Load(); id != nil {
		return id.tags
	}
	return s.Tags
}
