package rocketmq

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha1"
	"encoding/base64"
	"errors"
	"hash"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/warrenmq/warren/internal/cluster/versions"
)

// The protocol has no login. Each request names an access key and has a signature, or else it is anonymous. The first
// request that passes logs the connection in, and all later requests have to be of that user and vhost.

// The fields of a signed request. C++ signs even without credentials, with an empty key.
const (
	keyField       = "AccessKey"
	signatureField = "Signature"
)

// login is the state of a connection's credentials.
type login struct {
	done        atomic.Bool // for other goroutines than the reader
	expectsBody bool        // see admitLarge
	refusal     error       // of the last login, if it has failed

	keyID  string    // of the last signed request; "" if the client is anonymous
	secret []byte    // of mac
	mac    hash.Hash // nil before the first signature
}

// signs reports whether r is signed with a secret: base64 of the HMAC-SHA1 over the values of the other fields in the
// order of their names, and over the body.
func (l *login) signs(r *command, secret []byte) bool {
	if l.mac == nil || !hmac.Equal(l.secret, secret) {
		l.secret, l.mac = secret, hmac.New(sha1.New, secret)
	}
	l.mac.Reset()
	slices.SortStableFunc(r.fields, func(a, b field) int { return bytes.Compare(a.name, b.name) })
	for _, f := range r.fields {
		if string(f.name) != signatureField {
			l.mac.Write(f.value)
		}
	}
	l.mac.Write(r.body)
	start := len(r.texts)
	sum := l.mac.Sum(r.texts)
	r.texts = base64.StdEncoding.AppendEncode(sum, sum[start:])
	return hmac.Equal(r.texts[len(sum):], r.bytes(signatureField))
}

// authenticate checks the credentials of r, and logs the connection in if necessary.
func (c *conn) authenticate(r *command) error {
	l, id := &c.login, r.text(keyField)
	switch {
	case c.phase == opening:
		return c.logIn(r)
	case id == "" && l.keyID == "":
		return nil
	case id == "":
		return refusef(noPermission, "the request has no signature, unlike the earlier requests of its connection")
	case l.keyID == "": // on its next connection the client logs in with the key
		err := refusef(notAvailable, "the request has a signature, unlike the earlier requests of its connection")
		c.fail(err)
		return err
	}
	key, secret, ok := c.srv.Users.AccessKey(id)
	if !ok || key.User != c.User() || key.VHost != c.VHost() || !l.signs(r, secret) {
		return refusef(noPermission,
			"the signature is wrong, or its access key is unknown, or is not for the connection's user and vhost")
	}
	l.keyID = key.ID
	return nil
}

// logIn logs the connection in with the credentials of r. The connection stays open after wrong credentials, until the
// handshake's timeout, because clients do not show the last answer before a close.
func (c *conn) logIn(r *command) error {
	l := &c.login
	c.Properties = c.Properties.With("product", "RocketMQ client")
	if slices.Contains(languages, r.language) {
		c.Properties = c.Properties.With("platform", strings.Clone(r.language))
	}
	c.FrameMax, l.expectsBody = frameMax, false
	vhost, err := c.identify(r)
	if err != nil {
		l.refusal = err
		return err
	}
	err = c.srv.Broker.Gate().Require(versions.RocketMQ)
	if err == nil {
		err = c.Open(vhost)
	}
	if err != nil {
		c.fail(err)
		return err
	}
	c.phase, c.host, l.refusal = open, c.storeHost(), nil
	l.done.Store(true)
	c.AnswerHeartbeats() // the transport must write nothing of its own
	c.EndHandshake(0)
	return nil
}

var errAnonymous = refusef(noPermission, "the request has no signature: give the client an access key")

// identify finds the user of r, and returns the vhost to open.
func (c *conn) identify(r *command) (vhost string, err error) {
	if id := r.text(keyField); id != "" {
		key, err := c.LoginWithKey(strings.Clone(id), func(secret []byte) bool { return c.login.signs(r, secret) })
		c.login.keyID = key.ID
		return key.VHost, err
	}
	user := c.srv.Anonymous
	if user.User == "" {
		return "", errAnonymous
	}
	err = c.Login("ANONYMOUS", []byte("\x00"+user.User+"\x00"+user.Password))
	if err != nil && !c.Transient(err) {
		err = errors.Join(errAnonymous, err) // the client gets the first
	}
	return c.srv.DefaultVHost, err
}

// firstFrameMax is the size in bytes from which a frame before the login needs admitLarge.
const firstFrameMax = 16 << 10

// admitLarge decides by its header whether the body of a large first request is read. A signature covers the body, so
// it is enough that the key exists. The error closes the connection.
func (c *conn) admitLarge(r *command, head []byte, size int) error {
	if err := r.parse(head); err != nil {
		return err
	}
	_, _, c.login.expectsBody = c.srv.Users.AccessKey(r.text(keyField))
	if c.login.expectsBody {
		c.AllowInput(size)
		return nil
	}
	err := c.logIn(r)
	if err != nil {
		c.refuse(r.call, err)
	}
	return err
}

// checkKey closes the connection if its access key is deleted, or has got another secret.
func (c *conn) checkKey() error {
	l := &c.login
	if l.keyID == "" {
		return nil
	}
	key, secret, ok := c.srv.Users.AccessKey(l.keyID)
	if ok && key.User == c.User() && key.VHost == c.VHost() && hmac.Equal(secret, l.secret) {
		return nil
	}
	err := refusef(noPermission, "the access key is deleted or replaced")
	c.fail(err)
	return err
}
