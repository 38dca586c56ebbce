package protocol

import (
	"cmp"
	"errors"
	"strconv"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/broker/event"
	"github.com/warrenmq/warren/internal/transport"
)

// Product returns the name of the client's library; "" if the client has not sent one.
func (s *Session) Product() string { return s.Properties.Text("product") }

// ClientName returns the client id of MQTT, or the name that the client has given to its connection; "" if there is
// none, and until the client has logged in.
func (s *Session) ClientName() string {
	if s.user == nil {
		return ""
	}
	return cmp.Or(s.ClientID, s.Properties.Text("connection_name"))
}

// Mechanisms returns the SASL mechanisms that this client may use, separated by spaces.
func (s *Session) Mechanisms() string { return s.service.Users.Mechanisms(s.peer()) }

// A scramHandler is a Handler that offers SCRAM. The method returns the exchange that the next Login or Authenticate
// ends; nil for any other mechanism.
type scramHandler interface{ SCRAM() *auth.SCRAM }

// peer describes the client for the login.
func (s *Session) peer() auth.Peer {
	p, spec := s.Peer(), &s.service.spec
	p.Software = spec.ShortName + " " + s.Product() // without the version, so that an upgrade changes nothing
	p.Anonymous, p.WithoutSASL = spec.Anonymous, spec.WithoutSASL
	p.ClientID = s.ClientID
	if h, ok := s.handler.(scramHandler); ok {
		p.SCRAM = h.SCRAM()
	}
	return p
}

// Login logs the client in with a SASL mechanism. For PLAIN the response is "\x00user\x00password". Login waits for the
// back ends and for the delay of a refusal. A refusal is an *auth.LoginError, of which the client may learn only the
// Reply.
func (s *Session) Login(mechanism string, response []byte) error {
	return s.login(s.peer(), mechanism, response)
}

// LoginWithKey is Login for a client that signs with an access key: signed reports whether the client's signature is
// right for a secret. It returns the key; the caller then calls Open(key.VHost).
func (s *Session) LoginWithKey(id string, signed func(secret []byte) bool) (auth.AccessKey, error) {
	p := s.peer()
	p.Signature = &auth.Signature{ID: id, Signed: signed}
	if err := s.login(p, auth.KeyMechanism, nil); err != nil {
		return auth.AccessKey{}, err
	}
	return p.Signature.Key, nil
}

func (s *Session) login(p auth.Peer, mechanism string, response []byte) error {
	if s.user != nil {
		return amqp.Errorf(amqp.CommandInvalid, "already logged in")
	}
	s.user, s.cause = s.authenticate(p, mechanism, response)
	s.recordRefusal(s.cause)
	return s.cause
}

// A LocalClient is the transport.Protocol for one client of this process, which is logged in without credentials.
type LocalClient struct {
	transport.Protocol // its Open returns a Handler
	User               *auth.Session
	Name               string // of the connection; Open sets it
}

// Open implements transport.Protocol.
func (l *LocalClient) Open(tc *transport.Conn) transport.Handler {
	h := l.Protocol.Open(tc)
	s := h.(Handler).session()
	l.Name = "<" + s.service.Broker.Node() + "." + strconv.FormatUint(s.ID, 10) + ".0>"
	s.user, s.name = l.User, l.Name
	return h
}

// Authenticate checks credentials as Login does, with the counters and the event, but does not change the session's
// user. It is for a client that logs in again: see auth.Session.Adopt and ReviewRights.
func (s *Session) Authenticate(mechanism string, response []byte) (*auth.Session, error) {
	return s.authenticate(s.peer(), mechanism, response)
}

func (s *Session) authenticate(p auth.Peer, mechanism string, response []byte) (*auth.Session, error) {
	user, err := s.Conn.Authenticate(s.service.Users, p, mechanism, response)
	s.service.Counters.CountLogin(err != nil)
	s.emitLogin(mechanism, user, err)
	return user, err
}

// emitLogin publishes the event for the outcome of a login.
func (s *Session) emitLogin(mechanism string, user *auth.Session, err error) {
	b, spec := s.service.Broker, &s.service.spec
	if !b.HasEventBindings() {
		return
	}
	remote, local := s.Remote, s.Local
	if spec.LoginEventsIgnoreProxy {
		remote, local = s.Socket().RemoteAddr(), s.Socket().LocalAddr()
	}
	l := event.Login{Protocol: s.protocol(), Connection: s.name, Mechanism: mechanism, TLS: s.TLS() != nil}
	l.PeerHost, l.PeerPort = transport.HostPort(remote)
	l.Host, _ = transport.HostPort(local)
	if refused, ok := errors.AsType[*auth.LoginError](err); ok {
		l.User, l.Mechanism, l.Refused = refused.User, refused.Mechanism, refused.Reason
	} else {
		l.User = user.UserName
	}
	b.Events.LoginAttempt(&l)
}

// Open opens a vhost, if the user's permissions, budget and limits allow it. From then on the connection shows in the
// management API, and is closed when its token expires. The error is an *amqp.Error for the client, after which the
// connection must End.
func (s *Session) Open(vhost string) error {
	if s.user == nil || s.vhost != nil {
		return amqp.Errorf(amqp.CommandInvalid, "a vhost is opened once, after the login")
	}
	s.Properties = connection.Abridge(s.Properties)
	s.SetBusy(true) // a back end may be asked
	defer s.SetBusy(false)
	s.cause = s.open(vhost)
	s.recordRefusal(s.cause)
	return s.cause
}

func (s *Session) open(name string) error {
	b := s.service.Broker
	v, err := b.VHost(name)
	if err != nil {
		return err
	}
	if err := s.user.CheckVhost(name); err != nil {
		return err
	}
	if err := s.openAccount(v); err != nil {
		return err
	}
	memory, buffers, err := b.Pools.ReserveConnection(s.user.UserName,
		s.Footprint(s.Properties.Footprint()+len(s.Container)))
	if err != nil {
		return err
	}
	s.SetBudget(buffers)
	s.vhost = v
	s.Out.Lock() // from now on other goroutines may inspect s
	s.memory = memory
	s.statistics, err = b.OpenClient(s.handler)
	s.Out.Unlock()
	if err != nil {
		return err
	}
	s.service.Counters.Connections.Add(1)
	s.registered = true
	b.Events.ConnectionCreated(s.handler)
	b.WatchRights(s.user)
	s.user.OnExpiry(func() { s.handler.Close(auth.Expired) })
	return nil
}

// EndHandshake lifts the limits of the handshake, and logs that the connection is open. Call it after Open. If
// heartbeat is not 0, the client is disconnected after twice that time without input, and gets a heartbeat after half
// that time without other output.
func (s *Session) EndHandshake(heartbeat time.Duration) {
	s.Conn.EndHandshake(heartbeat, s.service.spec.Heartbeat)
	s.active = true
	id, _ := s.identity("")
	s.service.Broker.Clients.Disconnects.Admitted(id)
	s.handler.LogOpened()
}
