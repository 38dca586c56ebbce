package kafka

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/cluster/versions"
)

// login is the state of a connection's handshake.
type login struct {
	software, release string // as the client has named them
	clientID          string // of the first request

	mechanism string // after SaslHandshake, until the credentials have come
	bareToken bool   // the credentials come without a request header, as after SaslHandshake 0
	vhost     string // that the first message of SCRAM has named

	scram *auth.SCRAM // between its two steps; else nil
}

var mechanisms = append([]string{"PLAIN", "OAUTHBEARER"}, auth.SCRAMMechanisms...)

func (c *conn) apiVersions(req *kmsg.ApiVersionsRequest, resp *kmsg.ApiVersionsResponse) {
	if l := &c.login; c.phase == opening {
		l.software, l.release = req.ClientSoftwareName, req.ClientSoftwareVersion
		l.clientID = string(c.header.clientID)
	}
	for _, a := range apis {
		resp.ApiKeys = append(resp.ApiKeys, a.offer())
	}
}

func (a *api) offer() kmsg.ApiVersionsResponseApiKey {
	return kmsg.ApiVersionsResponseApiKey{ApiKey: int16(a.key), MinVersion: a.min, MaxVersion: a.max}
}

// refuseAPIVersions answers an unknown version of ApiVersions in version 0, so that the client can ask again (KIP-511).
func (c *conn) refuseAPIVersions() {
	if c.phase == opening || c.await(time.Time{}, func() bool { return c.answered(0) }) {
		offer := []kmsg.ApiVersionsResponseApiKey{apiOf(kmsg.ApiVersions).offer()}
		c.respond(&kmsg.ApiVersionsResponse{ErrorCode: unsupportedVersion, ApiKeys: offer})
	}
}

// logInWithoutSASL logs the client in by its certificate or as the default user, or closes the connection.
func (c *conn) logInWithoutSASL() {
	var err error
	switch opt := &c.srv.opt; {
	case c.login.mechanism != "":
		err = errors.New("the client has sent no credentials after SaslHandshake")
	case opt.CertLogin && c.Peer().CertSubject() != "":
		err = c.logIn("EXTERNAL", nil, opt.DefaultVHost)
	case opt.Anonymous.User != "":
		err = c.logIn("ANONYMOUS", plain(opt.Anonymous.User, opt.Anonymous.Password), opt.DefaultVHost)
	default:
		err = errors.New("the client does not use SASL, and kafka.default_user is none")
	}
	if c.Transient(err) {
		c.turnAway(err)
	} else if err != nil {
		c.fail(err)
	}
}

func plain(user, password string) []byte { return []byte("\x00" + user + "\x00" + password) }

// logIn logs the client in, and opens a vhost.
func (c *conn) logIn(mechanism string, response []byte, vhost string) error {
	const textMax = 255
	for _, p := range [...][2]string{
		{"product", cmp.Or(c.login.software, "Kafka client")}, {"version", c.login.release},
		{"connection_name", c.login.clientID},
	} {
		if text := strings.ToValidUTF8(p[1][:min(len(p[1]), textMax)], ""); text != "" {
			c.Properties = c.Properties.With(p[0], text)
		}
	}
	c.FrameMax = int(c.srv.sizeLimit(apiOf(kmsg.Produce)))
	err := c.Login(mechanism, response)
	if err == nil {
		err = c.srv.service.Broker.Gate().Require(versions.Kafka)
	}
	if err == nil {
		err = c.Open(vhost)
	}
	if err != nil {
		return err
	}
	c.phase = open
	c.AnswerHeartbeats() // the transport must write nothing of its own
	c.EndHandshake(0)
	return nil
}

func (c *conn) saslHandshake(req *kmsg.SASLHandshakeRequest, resp *kmsg.SASLHandshakeResponse) {
	resp.SupportedMechanisms = mechanisms
	if !slices.Contains(mechanisms, req.Mechanism) {
		resp.ErrorCode = unsupportedMechanism
		c.fail(fmt.Errorf("the SASL mechanism %.40q is not supported: use one of %v", req.Mechanism, mechanisms))
		return
	}
	c.login.mechanism, c.login.bareToken = req.Mechanism, req.Version == 0
	c.login.clientID = cmp.Or(c.login.clientID, string(c.header.clientID))
}

func (c *conn) saslAuthenticate(req *kmsg.SASLAuthenticateRequest, resp *kmsg.SASLAuthenticateResponse) {
	if c.login.mechanism == "" {
		err := errors.New("SaslAuthenticate without SaslHandshake")
		resp.ErrorCode, resp.ErrorMessage = illegalSASLState, messageOf(err)
		c.fail(err)
		return
	}
	var err error
	resp.SASLAuthBytes, err = c.authenticate(req.SASLAuthBytes)
	if c.Transient(err) {
		c.turnAway(err)
	} else if err != nil {
		resp.ErrorCode, resp.ErrorMessage = authenticationFailed, messageOf(err)
		if refused, ok := errors.AsType[*auth.LoginError](err); ok {
			resp.ErrorMessage = &refused.Reply.Text
		}
		c.fail(err)
	} else if c.login.scram != nil {
		return
	} else if end := c.Access().User.Expires(); !end.IsZero() { // the client logs in again in time (KIP-368)
		resp.SessionLifetimeMillis = max(time.Until(end).Milliseconds(), 1)
	}
}

// takeBareToken handles the credentials after SaslHandshake 0. A refusal has no response.
func (c *conn) takeBareToken(token []byte) {
	if answer, err := c.authenticate(token); err != nil {
		c.fail(err)
	} else {
		c.Send(append(be.AppendUint32(nil, uint32(len(answer))), answer...))
	}
}

// SCRAM tells the protocol.Session of an exchange that has begun.
func (c *conn) SCRAM() *auth.SCRAM { return c.login.scram }

// authenticate takes a message of the mechanism of the client's SaslHandshake, and returns the answer. After the last
// message the client is logged in, or has renewed its login.
func (c *conn) authenticate(message []byte) (answer []byte, err error) {
	l := &c.login
	if l.scram == nil && slices.Contains(auth.SCRAMMechanisms, l.mechanism) {
		l.scram, answer, err = c.srv.service.Users.BeginSCRAM(l.mechanism, message, func(name string) (user string) {
			l.vhost, user = c.splitUser(name)
			return user
		})
		return answer, err
	}
	mechanism, vhost := "PLAIN", l.vhost
	switch {
	case l.scram != nil:
		mechanism = l.mechanism
	case l.mechanism == "PLAIN":
		message, vhost = c.parsePlain(message)
	default:
		message, vhost = parseBearer(message)
	}
	err = c.logInOrRenew(mechanism, message, cmp.Or(vhost, c.srv.opt.DefaultVHost))
	if l.scram != nil && err == nil {
		answer = l.scram.Signature
	}
	l.mechanism, l.bareToken, l.scram = "", false, nil
	return answer, err
}

func (c *conn) logInOrRenew(mechanism string, response []byte, vhost string) error {
	if c.phase == opening {
		return c.logIn(mechanism, response, vhost)
	}
	current := c.Access().User
	next, err := c.Authenticate(mechanism, response)
	switch {
	case err != nil:
		return err
	case next.UserName != current.UserName || vhost != c.VHost():
		return amqp.Errorf(amqp.AccessRefused, "a connection cannot change its user or its vhost")
	}
	if err := current.Adopt(next, vhost); err != nil {
		return err
	}
	if err := c.ReviewRights(nil); err != nil {
		return err
	}
	return nil
}

// parsePlain returns the response for the back ends, and the vhost as splitUser does. Spec: RFC 4616.
func (c *conn) parsePlain(message []byte) (response []byte, vhost string) {
	parts := strings.SplitN(string(message), "\x00", 3)
	if len(parts) < 3 {
		return message, "" // the login refuses it
	}
	vhost, user := c.splitUser(parts[1])
	return plain(user, parts[2]), vhost
}

// splitUser splits a name "VHOST:USER". A name whose first part is no vhost is taken whole, with the vhost "".
func (c *conn) splitUser(name string) (vhost, user string) {
	if vhost, user, ok := strings.Cut(name, ":"); ok {
		if _, err := c.srv.service.Broker.VHost(vhost); err == nil {
			return vhost, user
		}
	}
	return "", name
}

// parseBearer is parsePlain for OAUTHBEARER. The extension vhost chooses a vhost. Spec: RFC 7628, section 3.1.
func parseBearer(message []byte) (response []byte, vhost string) {
	var token string
	for pair := range bytes.SplitSeq(message, []byte{1}) {
		switch key, value, _ := strings.Cut(string(pair), "="); key {
		case "auth":
			if scheme, rest, _ := strings.Cut(value, " "); strings.EqualFold(scheme, "Bearer") {
				token = strings.TrimSpace(rest)
			}
		case "vhost":
			vhost = value
		}
	}
	return plain("", token), vhost
}
