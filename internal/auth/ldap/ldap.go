// Package ldap is the back end that asks a directory, such as OpenLDAP or Active Directory, as RabbitMQ's plugin
// rabbitmq_auth_backend_ldap does: a bind checks the password, and queries decide tags and permissions. internal/node
// opens it for internal/auth, which remembers the answers. The protocol is go-ldap's business.
package ldap

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"unicode"
	"unicode/utf8"

	"github.com/go-ldap/ldap/v3"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/config/query"
)

// credentialsMax is the length of a name or a password, in bytes. Longer ones are not sent to the directory.
const credentialsMax = 1024

// Backend implements auth.Backend.
type Backend struct {
	cfg      config.LDAP
	pool     pool
	provider *auth.Provider
}

// Open returns the back end, which connects when it is first asked. The error is about the files for TLS.
func Open(c config.LDAP, providers *auth.Providers) (*Backend, error) {
	secure, err := c.TLS.Open()
	if err != nil {
		return nil, err
	}
	b := &Backend{cfg: c, provider: providers.New(config.BackendLDAP)}
	b.pool = pool{cfg: &b.cfg, servers: c.Servers.List(), secure: secure, slots: make(chan struct{}, c.PoolSize)}
	return b, nil
}

// Close implements auth.Backend.
func (b *Backend) Close() { b.pool.close() }

// A user is somebody whom the directory has accepted. It implements auth.Rights.
type user struct {
	backend *Backend
	name    string
	dn      string
	reader  config.Bind // asks the queries

	// The directory has refused reader, which is the user's own account. Trying that password again and again would
	// get the account locked.
	refused atomic.Pointer[auth.Verdict]
}

// A reply is the result of a request to the directory.
type reply struct {
	account *auth.Account
	verdict auth.Verdict
}

// ask calls f with a connection. An error of f is a failure of the directory.
func (b *Backend) ask(ctx context.Context, f func(context.Context, *conn) (reply, error)) reply {
	r, err := auth.Ask(ctx, b.provider, func(ctx context.Context) (r reply, err error) {
		err = b.pool.use(ctx, func(c *conn) (err error) {
			r, err = f(ctx, c)
			return err
		})
		return r, err
	})
	if err != nil {
		return reply{verdict: auth.Fail(err)}
	}
	return r
}

// Login implements auth.Backend.
func (b *Backend) Login(ctx context.Context, c auth.Credentials) (*auth.Account, auth.Verdict) {
	var r reply
	switch {
	case c.Name == "" || len(c.Name) > credentialsMax || auth.IsToken(c.Name) || !utf8.ValidString(c.Name) ||
		strings.ContainsFunc(c.Name, unicode.IsControl):
		return nil, auth.Deny("the name is not one that a directory can have")
	case c.Verified && b.cfg.OtherBind.AsUser():
		r.verdict = auth.Deny("without the user's password, auth_ldap.other_bind must be anon or a service account")
	case !c.Verified && c.Password == "": // the directory would take it as an anonymous login: RFC 4513, 5.1.2
		r.verdict = auth.Deny("the password is empty")
	case !c.Verified && len(c.Password) > credentialsMax:
		r.verdict = auth.Deny("the password is longer than %d bytes", credentialsMax)
	default:
		r = b.ask(ctx, func(ctx context.Context, conn *conn) (reply, error) { return b.login(ctx, conn, c) })
	}
	if r.account == nil {
		r.verdict.Reason = fmt.Sprintf("user '%s' - %s", auth.SafeName(c.Name), r.verdict.Reason)
	}
	return r.account, r.verdict
}

// A denial is the reason why a login is refused, as opposed to a failure.
type denial struct{ error }

func (b *Backend) login(ctx context.Context, conn *conn, c auth.Credentials) (reply, error) {
	u, err := b.identify(ctx, conn, c)
	if no := (denial{}); errors.As(err, &no) {
		return reply{verdict: auth.Deny("%v", no)}, nil
	} else if err != nil {
		return reply{}, err
	}
	a := &auth.Account{Name: u.name, Rights: u, AllKeys: b.cfg.Topic.AlwaysTrue()}
	e, reason := u.evaluation(ctx, conn), "the entry is '"+u.dn+"'"
	for _, t := range b.cfg.Tags {
		r, err := e.evaluate(t.Query)
		if err != nil && !errors.As(err, new(denial)) {
			return reply{}, err
		}
		if r.holds && err == nil && !slices.Contains(a.Tags, t.Name) {
			a.Tags = append(a.Tags, t.Name)
		} else if !r.holds {
			reason += fmt.Sprintf("; no tag %s: %s", t.Name, r.reason)
		}
	}
	return reply{a, auth.Allow("%s", reason)}, nil
}

// identify finds the user's entry, and checks the password unless the name is verified.
func (b *Backend) identify(ctx context.Context, conn *conn, c auth.Credentials) (*user, error) {
	cfg, names := &b.cfg, nameVariables(c.Name)
	u := &user{backend: b, name: c.Name, dn: names.fillDN(cfg.UserDNPattern), reader: cfg.OtherBind}
	own := config.Bind{DN: names.fillDN(cmp.Or(cfg.UserBindPattern, cfg.UserDNPattern)), Password: c.Password}
	checkPassword := func() error {
		if strings.TrimSpace(own.DN) == "" { // a directory may take it as an anonymous login, whatever the password
			return denial{errors.New("the name for the bind is empty")}
		}
		err := conn.bind(ctx, own)
		if errors.As(err, new(refusedError)) {
			return denial{err}
		}
		return err
	}
	var found bool
	var err error
	switch lookup := cfg.LookupAttribute != ""; {
	case c.Verified:
		finder := cfg.OtherBind
		if lookup && !cfg.LookupBind.AsUser() {
			finder = cfg.LookupBind
		}
		found, err = u.find(ctx, conn, finder)
		if err == nil && !found {
			err = denial{errors.New("the directory has no such entry")}
		}
		u.name = c.Name // another back end, or a certificate, has spelt it
	case lookup && !cfg.LookupBind.AsUser():
		found, err = u.find(ctx, conn, cfg.LookupBind)
		if err == nil && !found {
			err = denial{fmt.Errorf("no entry below '%s' has this %s", cfg.LookupBase, cfg.LookupAttribute)}
		}
		own.DN = u.dn
		if err == nil {
			err = checkPassword()
		}
	default:
		// The entry need not be found: Active Directory takes binds with names that are no DNs.
		err = checkPassword()
		if err == nil {
			_, err = u.find(ctx, conn, own)
		}
	}
	if u.reader.AsUser() {
		u.reader = own
	}
	return u, err
}

// find looks for the user's entry, and takes DN and name from it: directories ignore case and spaces, permissions do
// not.
func (u *user) find(ctx context.Context, conn *conn, as config.Bind) (found bool, err error) {
	cfg := &u.backend.cfg
	if cfg.LookupAttribute == "" && !strings.Contains(u.dn, "=") {
		return false, nil
	}
	if err := conn.ensureBound(ctx, as); err != nil {
		return false, err
	}
	if cfg.LookupAttribute == "" {
		entry, err := conn.read(ctx, u.dn, "")
		if ldap.IsErrorWithCode(err, ldap.LDAPResultInsufficientAccessRights) {
			return false, nil
		}
		if entry != nil {
			u.name, u.dn = nameInDN(cfg.UserDNPattern, entry.DN, u.name), entry.DN
		}
		return entry != nil, err
	}
	value := nameVariables(u.name).fill(cfg.UserDNPattern, verbatim)
	entries, _, err := conn.search(ctx, cfg.LookupBase, ldap.ScopeWholeSubtree,
		equality(cfg.LookupAttribute, value), cfg.LookupAttribute)
	if len(entries) > 1 {
		return false, denial{fmt.Errorf("%d entries have this %s", len(entries), cfg.LookupAttribute)}
	}
	if len(entries) == 1 {
		values := entries[0].GetEqualFoldAttributeValues(cfg.LookupAttribute)
		u.name, u.dn = nameInValues(cfg.UserDNPattern, values, u.name), entries[0].DN
	}
	return len(entries) == 1, err
}

// Check implements auth.Rights.
func (u *user) Check(ctx context.Context, q auth.Question) auth.Verdict {
	cfg := &u.backend.cfg
	asked, values := cfg.Vhost, variables{"vhost": q.Vhost}
	if q.Kind != auth.Vhost {
		asked = cfg.Resource
		values["resource"], values["name"], values["permission"] = string(q.Kind), q.Name, q.Op.String()
	}
	if q.Kind == auth.Topic {
		asked, values["routing_key"] = cfg.Topic, q.Key
	}
	if asked.Kind == query.Constant { // the default, which thus works while the directory is down
		return constant(asked).verdict()
	}
	if v := u.refused.Load(); v != nil {
		return *v
	}
	return u.backend.ask(ctx, func(ctx context.Context, c *conn) (reply, error) {
		// Bind even if the connection is the user's already, to learn whether the account still counts.
		if cfg.OtherBind.AsUser() {
			if err := c.bind(ctx, u.reader); errors.As(err, new(refusedError)) {
				v := auth.Deny("the password of the login is no longer valid: %v", err)
				u.refused.Store(&v)
				return reply{verdict: v}, nil
			} else if err != nil {
				return reply{}, err
			}
		}
		e := u.evaluation(ctx, c)
		maps.Copy(e.variables, values)
		r, err := e.evaluate(asked)
		if errors.As(err, new(denial)) {
			return reply{verdict: auth.Deny("%v", err)}, nil
		}
		// This is no outage, during which open connections would keep their permissions.
		if ldap.IsErrorWithCode(err, ldap.LDAPResultInsufficientAccessRights) {
			return reply{verdict: auth.Deny("the directory refuses the query: %s", describe(err))}, nil
		}
		return reply{verdict: r.verdict()}, err
	}).verdict
}
