package preauth

import "container/list"

// A Delay is a reason for which the node makes a client wait without working for it. Anybody can cause delays by the
// thousand, so delayed sockets give way to new ones.
type Delay int

// The delays, in the order in which their sockets give way.
const (
	// Refusal is the delay of a refusal. The client loses nothing if its socket is closed instead.
	Refusal Delay = iota
	// Admission is the delay of a client that may still get in. Such a socket gives way only after the stalled ones.
	Admission

	delays = iota
)

// Delay marks the socket as delayed until the caller calls end. Meanwhile the Pool may close the socket, so the caller
// must watch Closed. end restores the state of SetBusy.
func (c *Conn) Delay(why Delay) (end func()) {
	c.update(func() {
		if c.element != nil {
			c.delayedIn = &c.port.delayed[why]
			c.delayedAt = c.delayedIn.PushBack(c)
		}
	})
	return func() {
		c.update(c.endDelay)
		c.Touch()
	}
}

// endDelay removes c from its list of delayed sockets, if it is in one. The Pool's mutex is held.
func (c *Conn) endDelay() {
	if c.delayedIn != nil {
		c.delayedIn.Remove(c.delayedAt)
		c.delayedIn, c.delayedAt = nil, nil
	}
}

// removeDelayed removes delayed sockets until enough is true, and appends them to removed. Unless only is nil, it
// removes only the sockets of that port. p.mu is held.
//
// The port with the most such sockets pays, so a flood at one port costs the clients of the others nothing. The
// youngest socket goes first: otherwise a steady flood would let no delay come to its end.
func (p *Pool) removeDelayed(removed []*Conn, why Delay, only *Port, enough func() bool) []*Conn {
	spared := 0
	if why == Admission {
		spared = reservedSockets
	}
	for !enough() {
		longest := new(list.List)
		for port := range p.ports {
			if (only == nil || port == only) && port.delayed[why].Len() > longest.Len() {
				longest = &port.delayed[why]
			}
		}
		if longest.Len() <= spared {
			break
		}
		c := longest.Back().Value.(*Conn)
		c.leave(ErrDelayed)
		removed = append(removed, c)
	}
	return removed
}
