package auth

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/observability/logging"
)

// A Peer describes a client before its login.
type Peer struct {
	Addr netip.Addr           // the client's address; an invalid one is not loopback
	TLS  *tls.ConnectionState // after the handshake; nil without TLS

	// Software is the protocol, and what the client says about its library. It is the same for each connection of an
	// application. It grants nothing, but tells the application from most attackers behind the same proxy.
	Software string

	// Anonymous says that the protocol allows the mechanism ANONYMOUS. Only AMQP 1.0 does.
	Anonymous bool

	// ForeignOrigin is not "" if a web page of a site that is not trusted has opened the connection, and then names the
	// site. Such a page runs in a visitor's browser. So it gains nothing from the browser's address or certificate, and
	// needs credentials that not everybody knows.
	ForeignOrigin string

	// WithoutSASL says that the protocol has no mechanisms, so auth_mechanisms does not apply. The protocol's own
	// settings choose between PLAIN, EXTERNAL and ANONYMOUS. They also have the credentials of ANONYMOUS, which the
	// protocol passes as for PLAIN.
	WithoutSASL bool

	ClientID  string     // of MQTT; else ""
	SCRAM     *SCRAM     // the exchange that the login ends; nil for any other mechanism
	Signature *Signature // nil unless the client signs with an access key

	// Wait delays the check of a password. It returns false at once when the client's connection ends, and the password
	// is then not checked. If Wait is nil, the Store sleeps.
	Wait func(time.Duration) bool
}

// cert returns the client's certificate if it is signed by an authority that the listener trusts, else nil.
func (p Peer) cert() *x509.Certificate {
	if p.TLS == nil || len(p.TLS.VerifiedChains) == 0 {
		return nil
	}
	return p.TLS.PeerCertificates[0]
}

// CertSubject returns the distinguished name of the client's verified certificate; "" if there is none.
func (p Peer) CertSubject() string {
	if p.cert() == nil {
		return ""
	}
	name, _ := certUser(p.cert(), config.CertLogin{From: "distinguished_name"})
	return name
}

// A LoginError is a refused login. Error returns the reason for the log; the client gets only Reply.
type LoginError struct {
	Reply     *amqp.Error
	Mechanism string
	User      string // the name that the client has sent, or unknownUser; "" if the login failed before
	Reason    string // quotes no input but the name of a known user
	Outage    bool   // a back end has failed, which might have accepted the credentials
	Undecided bool   // all back ends have failed, so the refusal says nothing about the credentials
	Remote    bool   // the credentials are right, but the user may connect only from loopback

	// Throttled: there were too many failures. The password may not have been checked.
	Throttled bool
	// Delay is the time for which the caller must hold the refusal back, up to 20 seconds. The caller does the waiting
	// because it knows when the client's socket is closed.
	Delay time.Duration
}

// Error returns the reason for the log.
func (e *LoginError) Error() string { return e.Reason }

// Unwrap returns Reply, so that errors.As finds the error to send.
func (e *LoginError) Unwrap() error { return e.Reply }

func refuse(mechanism, user, reason string) *LoginError {
	return &LoginError{
		Reply: amqp.Errorf(amqp.AccessRefused,
			"Login was refused using authentication mechanism %s. For details see the broker logfile.", mechanism),
		Mechanism: mechanism, User: user, Reason: logging.Redact(reason),
	}
}

// malformed returns the error for a response that the mechanism cannot parse. As in RabbitMQ its reply code differs
// from that for a wrong password.
func malformed(reason string) *LoginError {
	return &LoginError{Reply: amqp.Errorf(amqp.SyntaxError, "%s", reason), Reason: reason}
}

// Mechanisms returns the mechanisms to offer to p in connection.start, separated by spaces.
func (s *Store) Mechanisms(p Peer) string {
	var out []string
	for _, m := range s.mechanisms {
		if s.offers(m, p) {
			out = append(out, m)
		}
	}
	return strings.Join(out, " ")
}

func (s *Store) offers(mechanism string, p Peer) bool {
	if mechanism == anonymous && !p.WithoutSASL {
		return p.Anonymous && s.OffersAnonymous()
	}
	return (p.WithoutSASL || slices.Contains(s.mechanisms, mechanism)) && (mechanism != external || p.TLS != nil)
}

// OffersAnonymous reports whether the settings allow the mechanism ANONYMOUS. See also Peer.Anonymous.
func (s *Store) OffersAnonymous() bool {
	return s.anonymous.User != "" && slices.Contains(s.mechanisms, anonymous)
}

const plain, amqPlain, external, anonymous = "PLAIN", "AMQPLAIN", "EXTERNAL", "ANONYMOUS"

// Login processes a connection.start-ok from the client p. response is in the mechanism's format. The error is a
// *LoginError. Login may wait for back ends, for 30 seconds each at most, and for 3 seconds after many wrong passwords.
// It does not log a refusal.
func (s *Store) Login(mechanism string, response []byte, p Peer) (*Session, error) {
	if x := p.SCRAM; x != nil {
		return s.admit(forOwnUsers(s.backends.chain), mechanism,
			Credentials{Name: x.user, Password: string(response), scram: x}, p)
	}
	if x := p.Signature; x != nil {
		return s.admit(forOwnUsers(s.backends.chain), mechanism, x.credentials(), p)
	}
	if !s.offers(mechanism, p) {
		const reason = "unknown authentication mechanism"
		refusal := &LoginError{Reply: amqp.Errorf(amqp.CommandInvalid, "%s '%s'", reason, mechanism), Reason: reason}
		if slices.Contains([]string{plain, amqPlain, external, anonymous}, mechanism) {
			refusal.Mechanism, refusal.Reason = mechanism, refusal.Reply.Text
		}
		return nil, refusal
	}
	var c Credentials
	var err *LoginError
	switch mechanism {
	case plain:
		c, err = parsePlain(response)
	case amqPlain:
		c, err = parseAMQPlain(response)
	case external:
		c, err = s.certified(p.cert())
	case anonymous: // the response is only a trace, RFC 4505
		c = Credentials{Name: s.anonymous.User, Password: s.anonymous.Password}
		if p.WithoutSASL {
			c, err = parsePlain(response)
		}
	}
	if err != nil {
		err.Mechanism = mechanism
		return nil, err
	}
	return s.admit(s.backends.chain, mechanism, c, p)
}

// Admit is like Login, for a client at addr that does not use SASL.
func (s *Store) Admit(c Credentials, addr netip.Addr) (*Session, error) {
	return s.AdmitPeer(c, Peer{Addr: addr})
}

// AdmitPeer is like Admit, for a client with a socket.
func (s *Store) AdmitPeer(c Credentials, p Peer) (*Session, error) {
	return s.admit(s.backends.chain, plain, c, p)
}

// AdmitToken is like Admit, but asks only the back ends for tokens, so that no other back end sees the token.
func (s *Store) AdmitToken(token string, addr netip.Addr) (*Session, error) {
	return s.admit(forTokens(s.backends.chain), plain, Credentials{Password: token}, Peer{Addr: addr})
}

// Resume is like Admit, for credentials that were admitted before and come again with each request of a browser. The
// answers of back ends may be 10 seconds old. A token has no name. Resume is not throttled, because a client cannot
// choose these credentials.
func (s *Store) Resume(c Credentials, addr netip.Addr) (*Session, error) {
	chain := s.backends.recent
	if c.Name == "" {
		chain = forTokens(chain)
	}
	id, err := s.identify(chain, plain, c, addr)
	if err != nil {
		return nil, err
	}
	return s.newSession(id, plain, addr), nil
}

func forTokens(chain []link) []link {
	return slices.DeleteFunc(slices.Clone(chain), func(l link) bool { return l.authn.name != config.BackendOAuth })
}

func (s *Store) admit(chain []link, mechanism string, c Credentials, p Peer) (*Session, error) {
	c.ClientID = p.ClientID
	id, err := s.throttled(mechanism, c, p, func() (*identity, *LoginError) {
		id, err := s.identify(chain, mechanism, c, p.Addr)
		if err == nil && p.ForeignOrigin != "" && s.needsNoSecret(mechanism, c, id) {
			return nil, refuse(mechanism, id.name,
				fmt.Sprintf("a web page of another site may not log in as user '%s': %s", id.name, p.ForeignOrigin))
		}
		return id, err
	})
	if err != nil {
		return nil, err
	}
	if id.link.authn.name == config.BackendInternal && !c.Verified && c.scram == nil && c.signature == nil {
		s.learnKeys(id.name, c.Password)
	}
	session := s.newSession(id, mechanism, p.Addr)
	session.own.clientID = p.ClientID
	return session, nil
}

// needsNoSecret reports whether a login rests on the client's address or certificate, or is open to all.
func (s *Store) needsNoSecret(mechanism string, c Credentials, id *identity) bool {
	return mechanism == anonymous || c.Verified || slices.Contains(s.LoopbackUsers(), id.name) ||
		slices.Contains(s.public, config.AnonymousLogin{User: c.Name, Password: c.Password})
}

// identify asks the chain, and checks that the user may log in from addr.
func (s *Store) identify(chain []link, mechanism string, c Credentials, addr netip.Addr) (*identity, *LoginError) {
	id, steps := s.backends.login(chain, c)
	if id == nil {
		name, reason := s.loggedName(c), cmp.Or(FormatSteps(steps), "no back end takes such credentials")
		err := refuse(mechanism, name, strings.ReplaceAll(reason, "user '"+SafeName(c.Name)+"'", "user '"+name+"'"))
		err.Outage = slices.ContainsFunc(steps, func(s Step) bool { return s.Outcome == Failed })
		err.Undecided = undecided(steps)
		return nil, err
	}
	if slices.Contains(s.LoopbackUsers(), id.name) && !addr.Unmap().IsLoopback() {
		err := refuse(mechanism, id.name, fmt.Sprintf("user '%s' can only connect via localhost", id.name))
		err.Remote = true
		return nil, err
	}
	return id, nil
}

// undecided reports whether no back end has refused the credentials of a failed login.
func undecided(steps []Step) bool {
	return !slices.ContainsFunc(steps, func(s Step) bool { return s.Outcome == Denied })
}

// unknownUser stands for a name that may be no name at all, but a secret in the wrong field.
const unknownUser = "(unknown)"

// loggedName returns the name of a refused login for logs and events. A name is shown only if the node knows it from
// elsewhere: as its own user, from its settings, from a certificate, or from an earlier login by a back end.
func (s *Store) loggedName(c Credentials) string {
	if c.signature != nil {
		key, _, _ := s.AccessKey(c.signature.ID)
		return cmp.Or(key.User, unknownUser)
	}
	_, own := s.User(c.Name)
	isPublic := func(l config.AnonymousLogin) bool { return l.User == c.Name }
	if own || c.Name == "" || c.Verified || slices.ContainsFunc(s.public, isPublic) || s.throttle.knows(c.Name) {
		return SafeName(c.Name)
	}
	return unknownUser
}

// SafeName returns a name that a client has sent, for a Verdict, whose Reason must have it as "user 'NAME'". Some
// clients send their token as the name too. A long name is cut, because the cache keeps the reasons of refusals, which
// anybody can cause.
func SafeName(name string) string {
	const most = 256 // bytes
	if IsToken(name) {
		return "(a token)"
	}
	if len(name) > most {
		return strings.ToValidUTF8(name[:most], "") + "..."
	}
	return name
}

// IsToken reports whether text has the form of a signed JSON Web Token: three parts, of which the first is a JSON
// object in base64. RFC 7515, 7.1.
func IsToken(text string) bool {
	return (strings.HasPrefix(text, "ey") || strings.HasPrefix(text, "ew")) && len(text) >= 24 &&
		strings.Count(text, ".") == 2 && !strings.ContainsAny(text, "@ ,\\")
}

// parsePlain parses NUL, user, NUL, password. An authorization identity before the first NUL is refused, and so is a
// third NUL. RFC 4616.
func parsePlain(response []byte) (Credentials, *LoginError) {
	rest, ok := bytes.CutPrefix(response, []byte{0})
	name, password, ok2 := bytes.Cut(rest, []byte{0})
	if !ok || !ok2 || bytes.IndexByte(password, 0) >= 0 {
		return Credentials{}, malformed("response of mechanism PLAIN is not NUL, user, NUL, password")
	}
	return Credentials{Name: string(name), Password: string(password)}, nil
}

// parseAMQPlain parses a field table without its length, with the fields LOGIN and PASSWORD.
func parseAMQPlain(response []byte) (Credentials, *LoginError) {
	t, err := amqp.ParseTable(response)
	if err != nil {
		return Credentials{}, malformed("response of mechanism AMQPLAIN is not a table")
	}
	login, _ := t.Lookup("LOGIN")
	secret, _ := t.Lookup("PASSWORD")
	name, ok := login.(string)
	password, ok2 := secret.(string)
	if !ok || !ok2 {
		return Credentials{}, malformed("AMQPLAIN auth info is missing LOGIN or PASSWORD field")
	}
	return Credentials{Name: name, Password: password}, nil
}

// certified takes the user name from the client's certificate, whose key the TLS handshake has verified. cert may be
// nil.
func (s *Store) certified(cert *x509.Certificate) (Credentials, *LoginError) {
	if cert == nil {
		return Credentials{}, refuse(external, "", "the client has no verified certificate")
	}
	name, err := certUser(cert, s.certLogin)
	if err != nil {
		return Credentials{}, refuse(external, "", err.Error())
	}
	return Credentials{Name: name, Verified: true}, nil
}
