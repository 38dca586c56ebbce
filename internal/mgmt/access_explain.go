package mgmt

import (
	"bytes"
	"net/http"
	"time"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// authenticate checks another user's name and password, and tells what each back end has said. The status is 403 if
// none accepts them.
func (r *request) authenticate() error {
	b, err := r.body(maxBody)
	if err != nil {
		return err
	}
	c := auth.Credentials{Name: b.string("username", ""), Password: b.string("password", "")}
	b.need("username", "password")
	if b.err != nil {
		return b.err
	}
	user, steps := r.srv.opt.Users.Authenticate(c)
	if user == nil {
		return &fault{http.StatusForbidden, "not_authorised", auth.FormatSteps(steps)}
	}
	return r.object(func(e *view.Encoder) { putLogin(e, user, steps) })
}

// putLogin describes a login. user is nil if it was refused.
func putLogin(e *view.Encoder, user *auth.Session, steps []auth.Step) {
	if e.Array("steps") {
		for _, s := range steps {
			if e.Object("") {
				e.String("backend", s.Backend)
				e.String("role", s.Role)
				putVerdict(e, s.Verdict)
				e.End()
			}
		}
		e.End()
	}
	if user == nil {
		return
	}
	e.String("user", user.UserName)
	e.Strings("tags", user.CurrentTags())
	e.String("authn", user.Backends().Authn)
	e.String("authz", user.Backends().Authz)
	if end := user.Expires(); !end.IsZero() {
		e.String("expires", end.UTC().Format(time.RFC3339))
	}
}

func putVerdict(e *view.Encoder, v auth.Verdict) {
	e.String("outcome", v.Outcome.String())
	e.String("reason", v.Reason)
}

// explainAccess tells which back end allows or refuses a user's access to a vhost, and to a queue or exchange, and why.
// Without a password it takes the login of the user's newest connection, because only that has the user's token. If
// there is none it asks the back ends by name, as for a certificate.
func (r *request) explainAccess() error {
	raw, err := r.read(maxBody)
	if err != nil {
		return err
	}
	b, err := parseBody(raw)
	if err != nil {
		return err
	}
	c := auth.Credentials{Name: b.string("username", ""), Password: b.string("password", "")}
	questions := r.questions(b)
	b.need("username")
	if b.err != nil {
		return b.err
	}
	var user *auth.Session
	var steps []auth.Step
	var connection string
	c.Verified = c.Password == ""
	if c.Verified {
		user, connection = r.connected(c.Name)
		if user == nil && r.near {
			return errNotFound
		}
	}
	if user == nil && c.Verified {
		q := r.same()
		q.body = raw
		for _, a := range r.ask(r.peers(), q) {
			if a.status == http.StatusOK {
				return r.pass(a.status, a.header, bytes.NewReader(a.body))
			}
		}
	}
	if user == nil {
		user, steps = r.srv.opt.Users.Authenticate(c)
	}
	return r.object(func(e *view.Encoder) {
		putLogin(e, user, steps)
		if connection != "" {
			e.String("connection", connection)
		}
		if user != nil && e.Array("checks") {
			for _, q := range questions {
				if e.Object("") {
					e.String("request", q.String())
					putVerdict(e, user.Explain(q))
					e.End()
				}
			}
			e.End()
		}
	})
}

// connected returns the login of the user's newest connection to this node, with its name; nil if there is none.
func (r *request) connected(user string) (login *auth.Session, name string) {
	var newest time.Time
	for _, c := range r.srv.opt.Broker.Clients() {
		if c.User() != user {
			continue
		}
		if info := c.Connection(); info.ConnectedAt.After(newest) {
			login, name, newest = info.Login, info.Name, info.ConnectedAt
		}
	}
	return login, name
}

// questions returns the permissions that a body asks about. A name without a type stands for the queue or exchange that
// has it, or for both.
func (r *request) questions(b *body) []auth.Question {
	all := []auth.Question{{Kind: auth.Vhost, Vhost: r.vhost.Name}}
	name, kind := b.string("name", ""), auth.Kind(b.string("type", ""))
	const none = "\x00" // the empty key is a key
	key := b.string("routing_key", none)
	_, isQueue := r.vhost.Table().Queue(name)
	_, isExchange := r.vhost.Table().Exchange(name)
	isExchange = isExchange || name == "amq.default" || key != none
	kinds := []auth.Kind{auth.Queue, auth.Exchange}
	switch {
	case kind == auth.Queue, kind == "" && isQueue && !isExchange:
		kinds = kinds[:1]
	case kind == auth.Exchange, kind == "" && isExchange && !isQueue:
		kinds = kinds[1:]
	case kind != "":
		b.fail("type must be queue or exchange")
	}
	if name == "" {
		return all
	}
	for _, kind := range kinds {
		for _, op := range []auth.Operation{auth.Configure, auth.Write, auth.Read} {
			all = append(all, auth.Question{Kind: kind, Op: op, Vhost: r.vhost.Name, Name: name})
		}
	}
	if key != none {
		for _, op := range []auth.Operation{auth.Write, auth.Read} {
			all = append(all, auth.Question{Kind: auth.Topic, Op: op, Vhost: r.vhost.Name, Name: name, Key: key})
		}
	}
	return all
}
