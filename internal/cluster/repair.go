package cluster

import (
	"context"
	"net"
)

// A starting node cannot know whether its data folder is the newest. So it first asks the other nodes what they have
// seen of it, on connections that are accepted whatever its number of starts. Its links wait until then.

// DialRepair opens a connection to Options.Repair of the node at an address. The caller closes the connection.
func (n *Net) DialRepair(ctx context.Context, address string) (net.Conn, Identity, error) {
	return n.open(ctx, address, forRepair, nil)
}

// serveRepair passes an accepted connection to Options.Repair, and closes it.
func (n *Net) serveRepair(from Identity, conn net.Conn) {
	defer conn.Close()
	defer context.AfterFunc(n.ctx, func() { conn.Close() })()
	if n.options.Repair != nil {
		n.options.Repair(from, conn)
	}
}

// Predecessor returns the number of starts of the last other process of a node that had a link with this Net, 0 if
// there was none. running reports whether that process still has its link.
func (n *Net) Predecessor(who Identity) (start uint32, running bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if p := n.peers[who.Node]; p != nil && !p.last.Is(who) {
		return p.last.Start, p.link != nil
	}
	return 0, false
}

// Release ends Options.Held, and must be called once. Release first raises the node's number of starts above seen, the
// highest number that other nodes know. So the other nodes recognise this process as a new incarnation. dir is the data
// folder.
func (n *Net) Release(dir string, seen uint32) error {
	if n.Self().Start <= seen {
		err := updateIdentity(n.options.Machine.Disk, dir, func(r *identityRecord) { r.Start = seen + 1 })
		if err != nil {
			return err
		}
		n.mu.Lock()
		n.self.Start = seen + 1
		n.mu.Unlock()
	}
	close(n.released)
	return nil
}

// awaitRelease returns nil when links may be made, or an error when ctx ends before.
func (n *Net) awaitRelease(ctx context.Context) error {
	select {
	case <-n.released:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
