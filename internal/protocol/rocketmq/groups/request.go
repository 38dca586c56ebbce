package groups

import "time"

// An Operation is the purpose of a Request. The values are sent to other nodes.
type Operation uint8

// The questions, with the fields of a Request that they use besides Group and User.
const (
	Join             Operation = iota + 1 // Member. It replaces the member with that client id
	Renew                                 // Member. It is Join, unless another connection has the client id
	Leave                                 // Member. With an Address, only that connection's member leaves
	ListMembers                           // the response has Members
	FindSubscription                      // Subscription, of which Topic and Version count
	FindOffset                            // Offsets, one whose Number counts
	RenewLocks                            // Client and Queues. The response has the Queues that the client holds
	Unlock                                // Client and Queues
)

// The writes.
const (
	Commit  Operation = iota + 32 // Client and Offsets
	Reset                         // Offsets, for a group without members
	Restore                       // Offsets, of which the group gets those that it lacks
	Lock                          // Client and Queues, of which the client gets those that are free
	Delete                        // a group without members
)

func (o Operation) writes() bool { return o >= Commit }

// A Request goes to the coordinator as JSON.
type Request struct {
	Operation Operation
	Group     string
	User      string // who is charged for what the request adds

	Client       string       `json:",omitempty"`
	Member       Member       `json:",omitzero"`
	Subscription Subscription `json:",omitzero"`
	Offsets      []Offset     `json:",omitempty"`
	Queues       []Queue      `json:",omitempty"`
}

// A Response answers a Request.
type Response struct {
	Code         Code         `json:",omitempty"`
	Members      []string     `json:",omitempty"` // client ids, sorted
	Subscription Subscription `json:",omitzero"`
	Next         int64        `json:",omitempty"` // see Offset
	Queues       []Queue      `json:",omitempty"`
	Free         bool         `json:",omitempty"` // nobody holds one of the other queues of RenewLocks
}

// A Code is the outcome of a Request. The values are sent to other nodes.
type Code uint8

// The outcomes.
const (
	OK          Code = iota
	Unavailable      // no leader has answered, so the request may have taken effect
	NotFound         // the offset, the subscription or the group
	NoRoom
	InUse      // the group has members
	Replaced   // another connection has the client id
	Recovering // the leader is new, and may not know all members yet
)

// RenewEvery is how often a connection has to renew its members.
const RenewEvery = 4 * time.Second

// A Member is a client in a group.
type Member struct {
	Client string
	// Address is the name under which the client's connection takes direct replies. It gets a message whose body is the
	// group's name when the members change, or the check of a transaction. The name must stay secret.
	Address string `json:",omitempty"`
	// Producer says that the group is one of producers. Each user has producer groups of their own.
	Producer      bool           `json:",omitempty"`
	Broadcasts    bool           `json:",omitempty"` // the consumer gets all messages, and commits nothing
	Subscriptions []Subscription `json:",omitempty"`
}

// Memory returns the approximate bytes of m.
func (m *Member) Memory() int64 {
	bytes := 512 + len(m.Client) + len(m.Address)
	for _, s := range m.Subscriptions {
		bytes += 128 + len(s.Topic) + len(s.Expression)
	}
	return int64(bytes)
}

// A Subscription says which messages of a topic a consumer wants.
type Subscription struct {
	Topic   string
	Version int64 `json:",omitempty"` // the client's time of its last change
	Filter
}

// A Filter is a list of tags such as "a || b", or a condition in SQL.
type Filter struct {
	SQL        bool   `json:",omitempty"`
	Expression string `json:",omitempty"`
}

// An Offset is a group's position in a stream.
type Offset struct {
	Stream string
	Number uint64 // see broker.Queue.Number
	Log    uint64 // see broker.Queue.Log
	Next   int64  // the offset to read next
	// OnlyForward keeps a Commit from lowering the offset. It is not stored.
	OnlyForward bool `json:",omitempty"`
}

// A Queue is a partition of a topic. It need not exist yet, like that for a group's retries.
type Queue struct {
	Topic string
	Index int32
}
