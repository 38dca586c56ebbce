package admin

import (
	"net/http"
	"time"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// authenticate checks another user's name and password, and reports the result of each back end. The status is 403 if
// no back end accepts the credentials.
func (api *API) authenticate(r *rest.Request) error {
	b := r.ReadJSON()
	c := auth.Credentials{Name: b.String("username", ""), Password: b.String("password", "")}
	b.Require("username", "password")
	if b.Err != nil {
		return b.Err
	}
	user, steps := api.Users.Authenticate(c)
	if user == nil {
		return rest.NewError(http.StatusForbidden, "not_authorised", auth.FormatSteps(steps))
	}
	return r.WriteObject(func(e *view.Encoder) { writeLogin(e, user, steps) })
}

// writeLogin describes a login. user is nil if the login was refused.
func writeLogin(e *view.Encoder, user *auth.Session, steps []auth.Step) {
	for _, s := range view.Objects(e, "steps", steps) {
		e.String("backend", s.Backend)
		e.String("role", s.Role)
		writeVerdict(e, s.Verdict)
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

func writeVerdict(e *view.Encoder, v auth.Verdict) {
	e.String("outcome", v.Outcome.String())
	e.String("reason", v.Reason)
}

// explainAccess reports which back end allows or refuses a user's access to a vhost, and to a queue or exchange, and
// why. Without a password the check uses the login of the user's newest connection, because only that login has the
// user's token. If the user has no connection the back ends are asked by name, as for a certificate.
func (api *API) explainAccess(r *rest.Request) error {
	raw, err := r.ReadBody(rest.MaxBody)
	if err != nil {
		return err
	}
	b := rest.ParseBody(raw)
	c := auth.Credentials{Name: b.String("username", ""), Password: b.String("password", "")}
	checks := accessChecks(r, b)
	b.Require("username")
	if b.Err != nil {
		return b.Err
	}
	var user *auth.Session
	var steps []auth.Step
	var connection string
	c.Verified = c.Password == ""
	if c.Verified {
		user, connection = newestConnection(r, c.Name)
		if user == nil && r.Forwarded() {
			return rest.ErrNotFound
		}
	}
	if user == nil && c.Verified {
		q := r.AsPeerRequest()
		q.Body = raw
		for _, a := range r.AskPeers(q) {
			if a.Status == http.StatusOK {
				return r.WritePeerResponse(a)
			}
		}
	}
	if user == nil {
		user, steps = api.Users.Authenticate(c)
	}
	return r.WriteObject(func(e *view.Encoder) {
		writeLogin(e, user, steps)
		if connection != "" {
			e.String("connection", connection)
		}
		if user != nil {
			for _, q := range view.Objects(e, "checks", checks) {
				e.String("request", q.String())
				writeVerdict(e, user.Explain(q))
			}
		}
	})
}

// newestConnection returns the login of the user's newest connection to this node, and the connection's name. The login
// is nil if the user has no connection.
func newestConnection(r *rest.Request, user string) (login *auth.Session, name string) {
	var newest time.Time
	for _, c := range r.Broker().Clients.All() {
		if c.User() != user {
			continue
		}
		if info := c.Connection(); info.ConnectedAt.After(newest) {
			login, name, newest = info.Login, info.Name, info.ConnectedAt
		}
	}
	return login, name
}

// accessChecks returns the permissions that a body asks about. A name without a type stands for the queue or exchange
// of that name, or for both.
func accessChecks(r *rest.Request, b *rest.Body) []auth.Question {
	all := []auth.Question{{Kind: auth.Vhost, Vhost: r.VHost.Name}}
	name, kind := b.String("name", ""), auth.Kind(b.String("type", ""))
	const none = "\x00" // the empty key is a key
	key := b.String("routing_key", none)
	_, isQueue := r.VHost.Table().Queue(name)
	_, isExchange := r.VHost.Table().Exchange(name)
	isExchange = isExchange || name == "amq.default" || key != none
	kinds := []auth.Kind{auth.Queue, auth.Exchange}
	switch {
	case kind == auth.Queue, kind == "" && isQueue && !isExchange:
		kinds = kinds[:1]
	case kind == auth.Exchange, kind == "" && isExchange && !isQueue:
		kinds = kinds[1:]
	case kind != "":
		b.Fail("type must be queue or exchange")
	}
	if name == "" {
		return all
	}
	for _, kind := range kinds {
		for _, op := range []auth.Operation{auth.Configure, auth.Write, auth.Read} {
			all = append(all, auth.Question{Kind: kind, Op: op, Vhost: r.VHost.Name, Name: name})
		}
	}
	if key != none {
		for _, op := range []auth.Operation{auth.Write, auth.Read} {
			all = append(all, auth.Question{
				Kind: auth.Topic, Op: op, Vhost: r.VHost.Name, Name: name, Key: key,
				ClientID: b.String("client_id", ""), Topic: b.String("mqtt_topic", ""),
			})
		}
	}
	return all
}
