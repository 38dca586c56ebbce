package connection

import (
	"container/list"
	"slices"
	"strings"
	"sync"
	"time"
)

// An Outcome says how a connection has ended.
type Outcome string

// The outcomes.
const (
	Closed    Outcome = "closed"     // in good order
	Lost      Outcome = "lost"       // by an error of either side, or of the network
	TakenOver Outcome = "taken_over" // by another connection with its client id
	Refused   Outcome = "refused"    // during the handshake, for a reason that lies with the client
	// The node has refused the handshake for a reason of its own:
	Unavailable  Outcome = "unavailable"   // a limit, or an outage
	NotFinalized Outcome = "not_finalized" // the protocol waits for the end of an upgrade

	// RequestRefused ends no connection: the node has refused a request, or a message, and would do so again.
	RequestRefused Outcome = "request_refused"
)

// IsRefusal reports whether the client has never got through the handshake.
func (o Outcome) IsRefusal() bool { return o == Refused || o == Unavailable || o == NotFinalized }

// An Identity tells a client from others across its connections. The fields of a refused client are its own claims.
type Identity struct {
	Protocol    string // Protocol.Label
	VHost, User string // "": unknown
	ClientName  string // see Peer
	Host        string // only if there is no ClientName
}

// A Disconnect is the end of a client's last connection, with the series of failures that it belongs to.
type Disconnect struct {
	Identity
	Outcome Outcome
	Reason  string   // "" after Closed
	Hosts   []string // the last two from which the client has come, the latest first; read-only
	At      time.Time

	Count int       // connections of the series
	Since time.Time // end of the first of them
}

// Bounds of Disconnects.
const (
	DisconnectsMax = 10_000 // clients, as many refused clients, and as many with refused requests
	// seriesGap is the longest pause within a series. Clients wait up to two minutes between their attempts.
	seriesGap = 150 * time.Second
	fieldMax  = 255 // bytes of a name or a reason
)

// Disconnects has the last Disconnect of each client that has left this node lately. The zero value is empty. Any
// goroutine may call its methods.
type Disconnects struct {
	mu sync.Mutex // guards the fields below
	// Anybody can be refused, so refusals must not push the others out.
	refused, requests, others recent
}

// A recent has at most DisconnectsMax entries, and forgets the oldest first.
type recent struct {
	order list.List // of *Disconnect, the latest first
	of    map[Identity]*list.Element
}

// IdentityOf returns the Identity of a client, with copies of the texts.
func IdentityOf(protocol, vhost, user, clientName, host string) Identity {
	if clientName != "" {
		host = ""
	}
	return Identity{protocol, vhost, bounded(user), bounded(clientName), host}
}

func bounded(s string) string {
	return strings.Clone(strings.ToValidUTF8(s[:min(len(s), fieldMax)], ""))
}

// Add records the end of a connection from host.
func (all *Disconnects) Add(id Identity, host string, outcome Outcome, reason string, at time.Time) {
	all.mu.Lock()
	defer all.mu.Unlock()
	r := &all.others
	if outcome.IsRefusal() {
		r = &all.refused
	} else if outcome == RequestRefused {
		r = &all.requests
	}
	d := r.touch(id)
	if outcome == Closed || d.Outcome == Closed || at.Sub(d.At) > seriesGap {
		d.Count, d.Since = 0, at
	}
	if len(d.Hosts) == 0 || d.Hosts[0] != host {
		d.Hosts = append([]string{host}, d.Hosts[:min(len(d.Hosts), 1)]...)
	}
	d.Outcome, d.Reason, d.At = outcome, bounded(reason), at
	d.Count++
}

// touch returns the entry of id, which becomes the latest.
func (r *recent) touch(id Identity) *Disconnect {
	if e := r.of[id]; e != nil {
		r.order.MoveToFront(e)
		return e.Value.(*Disconnect)
	}
	if r.of == nil {
		r.of = map[Identity]*list.Element{}
	}
	if len(r.of) == DisconnectsMax {
		r.remove(r.order.Back().Value.(*Disconnect).Identity)
	}
	d := &Disconnect{Identity: id}
	r.of[id] = r.order.PushFront(d)
	return d
}

func (r *recent) remove(id Identity) {
	if e := r.of[id]; e != nil {
		r.order.Remove(e)
		delete(r.of, id)
	}
}

// Admitted forgets the refusals of a client that has now got in.
func (all *Disconnects) Admitted(id Identity) {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.refused.remove(id)
	id.VHost = "" // it was refused before it had one
	all.refused.remove(id)
}

// After returns the disconnects that are later than t and that wanted selects, the latest first.
func (all *Disconnects) After(t time.Time, wanted func(*Disconnect) bool) (list []Disconnect) {
	all.mu.Lock()
	for _, r := range []*recent{&all.refused, &all.requests, &all.others} {
		for e := r.order.Front(); e != nil && e.Value.(*Disconnect).At.After(t); e = e.Next() {
			if d := e.Value.(*Disconnect); wanted(d) {
				list = append(list, *d)
			}
		}
	}
	all.mu.Unlock()
	slices.SortStableFunc(list, func(a, b Disconnect) int { return b.At.Compare(a.At) })
	return list
}

// Ongoing returns the series that wanted selects and that still go on: the last disconnect is no longer ago than
// pause, or than twice the usual pause of the series.
func (all *Disconnects) Ongoing(now time.Time, pause time.Duration, wanted func(*Disconnect) bool) []Disconnect {
	return all.After(now.Add(-max(pause, 2*seriesGap)), func(d *Disconnect) bool {
		usual := d.At.Sub(d.Since) / time.Duration(max(d.Count-1, 1))
		return wanted(d) && now.Sub(d.At) <= max(pause, 2*usual)
	})
}
