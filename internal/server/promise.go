package server

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/meta"
)

// promises are answers about durable definitions, held back until those definitions are on disk. The reader continues
// with the frames that it has read for as long as they also change definitions, so a client that pipelines a thousand
// declarations waits for only a few commits. Any other request, and the next read, waits for the answers. So answers
// are never out of order, and nothing depends on a change that a crash could still undo.
type promises struct {
	at      meta.Position // position to wait for; 0: no answer waits
	answers []byte        // encoded
}

const promisesKept = 512 // largest buffer for answers that an idle connection keeps, bytes

// promise sends m, unless noWait is set, once all definitions changed so far are on disk. If durable is false, m waits
// only for earlier answers.
func (ch *channel) promise(durable, noWait bool, m amqp.Method) {
	c := ch.conn
	if durable {
		c.promised.at = max(c.promised.at, c.srv.opt.Broker.Pending())
	}
	if c.promised.at == 0 {
		ch.answer(noWait, m)
	} else if !noWait {
		c.promised.answers = amqp.AppendMethod(c.promised.answers, ch.id, m)
	}
}

// changesDefinitions reports whether f may be handled while answers wait.
func changesDefinitions(f amqp.Frame) bool {
	if f.Type != amqp.FrameMethod {
		return false
	}
	id := amqp.PeekMethod(f.Payload)
	return id.Class() == 40 || id.Class() == 50 && id != amqp.IDQueuePurge
}

// keepPromises waits until the definitions are on disk and sends the answers. An error ends the connection: the changes
// could not be stored, and no answer was sent.
func (c *conn) keepPromises() error {
	p := &c.promised
	if p.at == 0 {
		return nil
	}
	err := c.srv.opt.Broker.Wait(p.at)
	c.Heard()
	p.at = 0
	if err == nil {
		c.sendEncoded(p.answers)
		c.sendCancels()
	}
	p.answers = p.answers[:0]
	if cap(p.answers) > promisesKept {
		p.answers = nil
	}
	return err
}

// sendEncoded queues methods that are encoded already.
func (c *conn) sendEncoded(methods []byte) {
	if len(methods) == 0 {
		return
	}
	c.Out.Lock()
	defer c.Out.Unlock()
	c.Out.Ready()
	c.Out.Buf = append(c.Out.Buf, methods...)
	c.Out.Wake()
}
