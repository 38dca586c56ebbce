package groups

import (
	"cmp"

	"github.com/warrenmq/warren/internal/broker/topic"
)

// This file has what nodes send each other, as JSON. All strings must be valid UTF-8.

// A Code is the outcome of a request: one of Kafka's error codes, or one of the last three.
type Code int16

// The codes.
const (
	OK                   Code = 0
	Loading              Code = 14 // the client has to ask again
	NotCoordinator       Code = 16 // no leader has answered, or the request has to be made again
	IllegalGeneration    Code = 22
	InconsistentProtocol Code = 23
	UnknownMember        Code = 25
	Rebalancing          Code = 27
	CommitTooLarge       Code = 28 // there is no room for new offsets
	NotAuthorized        Code = 30
	NotEmpty             Code = 68
	NotFound             Code = 69
	GroupFull            Code = 81 // there is no room for the group or the member
	Fenced               Code = 82 // another member has taken over the instance id
	FencedEpoch          Code = 110
	UnreleasedInstance   Code = 111
	StaleEpoch           Code = 113

	TransactionTooLarge      Code = 44 // there is no room for the id or the transaction
	InvalidTransactionState  Code = 48
	UnknownProducer          Code = 49
	Concurrent               Code = 51 // the client has to ask again
	TransactionNotAuthorized Code = 53
	ProducerFenced           Code = 90

	OtherType Code = 201  // the request is not for a group of this type. Coordinate returns NotFound, as Kafka does
	Behind    Code = 200  // the commit is OnlyForward, and would lower an offset
	Wait      Code = 1000 // ask again: after Join with AwaitJoin, and after Sync with Sync
)

// An Operation is the purpose of a Request.
type Operation uint8

// The operations, each with the fields of Request that it uses besides Group and Caller.
const (
	Join      Operation = iota + 1 // Member, Candidate
	AwaitJoin                      // Member
	Sync                           // Member, Generation, ProtocolType, Protocol; from the leader Assignments
	Heartbeat                      // Member, Generation
	Leave                          // Leaving
	Describe                       // WithMembers, WithOffsets
	List                           // the same, and Paged: the groups that the caller may use, from Group on

	Commit        // Member, Generation, Offsets, OnlyForward. From outside the group the Generation is negative
	DeleteOffsets // Offsets, of which only Number counts
	DeleteGroup
	Restore // Offsets and Settings, as far as the group lacks them. A new group gets the Caller's User, and Shared

	// Member, Update, and the member's epoch as Generation. With EpochJoin: Candidate. In a share group: ProtocolType
	ConsumerHeartbeat
	Configure // Settings, with the changes
)

// The operations about transactional ids, each with the fields of TransactionRequest that it uses. All writes have ID,
// Trusted, Version and Number.
const (
	DescribeTransaction Operation = iota + 32 // ID, Trusted, Streams
	FindTransaction                           // Number, Streams. An unknown number is no error
	CompleteTransaction                       // Number: all markers are written
	ListTransactions                          // from ID on

	InitProducer     // Timeout; Producer and Epoch, which are negative for a new producer
	AddStreams       // Producer, Epoch, Streams
	AddOffsets       // Producer, Epoch; of the Request the same as Commit
	EndTransaction   // Producer, Epoch, Commit
	AbortTransaction // it fences the producer
)

// writes reports whether the operation is answered only when its record is committed.
func (op Operation) writes() bool {
	return op >= Commit && op <= Restore || op == Configure || op >= InitProducer
}

// creates reports whether r creates its group or its transactional id if that is missing.
func (r *Request) creates() bool {
	switch r.Operation {
	case Join:
		return r.Member.ID == ""
	case ConsumerHeartbeat:
		return r.Generation == EpochJoin
	case Restore, Configure, InitProducer:
		return true
	}
	return r.Operation == Commit && r.Generation < 0
}

// A Caller is the user who makes a request. A user may use and delete the groups that the user has created,
// unless they are Shared.
type Caller struct {
	User string `json:",omitempty"`
	// Trusted says that the user may make the request even if another user has created the group.
	Trusted bool `json:",omitempty"`
}

// A MemberID names a member. Instance is "" unless the member is static.
type MemberID struct {
	ID       string `json:",omitempty"`
	Instance string `json:",omitempty"`
}

// A Request is a request about a group.
type Request struct {
	Operation Operation
	Group     string `json:",omitempty"`
	Caller    Caller

	Member       MemberID          `json:",omitzero"`
	Generation   int32             `json:",omitempty"`
	Candidate    *Member           `json:",omitempty"` // with a unique ID, in case Member has none
	ProtocolType string            `json:",omitempty"` // also for Join; "" in Sync: not checked, like Protocol
	Protocol     string            `json:",omitempty"`
	Assignments  map[string][]byte `json:",omitempty"` // by member id
	Leaving      []MemberID        `json:",omitempty"`
	Offsets      []Offset          `json:",omitempty"`
	Settings     Settings          `json:",omitempty"`
	Update       Update            `json:",omitzero"`

	Transaction *TransactionRequest `json:",omitempty"` // nil unless the Operation is about transactional ids

	WithMembers, WithOffsets, OnlyForward, Shared bool `json:",omitempty"`

	// Configured makes List return the groups that have settings, even if they do not exist otherwise.
	Configured bool `json:",omitempty"`
	// Paged lets the response to List end early, see Response.Next. Older leaders ignore it and Group, and list all.
	Paged bool `json:",omitempty"`
}

// An Update is what a member of the consumer protocol reports. A zero field has not changed.
type Update struct {
	Topics   *[]string  `json:",omitempty"` // sorted
	Regex    *string    `json:",omitempty"`
	Matched  []string   `json:",omitempty"` // with Regex: the topics that it matches, sorted
	Assignor string     `json:",omitempty"`
	Rack     string     `json:",omitempty"`
	Owned    Partitions `json:",omitzero"`
	Full     bool       `json:",omitempty"` // the member may have missed a response, and needs its assignment
}

// A Response answers a Request.
type Response struct {
	Code Code `json:",omitempty"`
	// Groups has one group for Describe and for a join. Only the leader's join has the Members.
	Groups []Group `json:",omitempty"`
	// Assigned says that a static leader has come back, and that the group keeps its assignments. For ConsumerHeartbeat
	// it says that Topics is the member's assignment.
	Assigned   bool   `json:",omitempty"`
	Assignment []byte `json:",omitempty"` // for Sync
	Codes      []Code `json:",omitempty"` // for each of Leaving
	Next       string `json:",omitempty"` // for List: the Group of the next page; "" after the last

	// Unstable is for Describe WithOffsets, even with NotFound: the numbers of the streams whose offsets an open
	// transaction may change, ascending.
	Unstable     []uint64      `json:",omitempty"`
	Transactions []Transaction `json:",omitempty"`
	Settings     Settings      `json:",omitempty"` // for Describe, even with NotFound

	// For ConsumerHeartbeat.

	Epoch   int32           `json:",omitempty"`
	Topics  []AssignedTopic `json:",omitempty"`
	Waits   bool            `json:",omitempty"` // the member should ask again soon
	Regex   string          `json:",omitempty"` // of the member
	Matched uint64          `json:",omitempty"` // the Digest of the topics that Regex has matched
}

// An AssignedTopic is a part of an assignment.
type AssignedTopic struct {
	ID         topic.ID
	Partitions []int32
}

// A State is the state of a group, by Kafka's name.
type State string

// The states.
const (
	Empty      State = "Empty"
	Preparing  State = "PreparingRebalance"
	Completing State = "CompletingRebalance"
	Stable     State = "Stable"

	// Only if the broker assigns.

	Assigning   State = "Assigning"
	Reconciling State = "Reconciling"
)

// A Group describes a group. It is also the snapshot in the log.
type Group struct {
	Name         string
	Creator      string   `json:",omitempty"` // a user
	State        State    `json:",omitempty"`
	ProtocolType string   `json:",omitempty"` // "" if the group has never had members
	Protocol     string   `json:",omitempty"` // that the members of this generation use
	Generation   int32    `json:",omitempty"`
	Leader       string   `json:",omitempty"` // a member id
	Members      []Member `json:",omitempty"` // in the order in which they came
	Offsets      []Offset `json:",omitempty"`
	Settings     Settings `json:",omitempty"`

	// Shared says that another user has joined. The creator then needs to be Trusted too. Otherwise anybody could take
	// the name of a group early, and disturb its members later.
	Shared bool `json:",omitempty"`
	// BrokerAssigns says that the group uses the consumer protocol. Generation is then its epoch, and Protocol the
	// assignor.
	BrokerAssigns bool `json:",omitempty"`
}

// Type returns Kafka's name for the protocol of g.
func (g *Group) Type() string {
	if g.BrokerAssigns {
		return cmp.Or(g.ProtocolType, consumerType)
	}
	return "classic"
}

// A Member is a member of a group.
type Member struct {
	MemberID
	ClientID         string     `json:",omitempty"`
	Host             string     `json:",omitempty"`
	SessionTimeout   int32      // milliseconds
	RebalanceTimeout int32      // milliseconds
	Protocols        []Protocol `json:",omitempty"` // in the order of preference
	Assignment       []byte     `json:",omitempty"`

	Consumer *Consumer  `json:",omitempty"` // nil unless the broker has assigned
	Target   Partitions `json:",omitempty"` // only in a description
}

// IsClassic reports whether m uses the classic protocol.
func (m *Member) IsClassic() bool { return len(m.Protocols) > 0 }

// A Consumer is the state of a member whose partitions the broker assigns. It is immutable.
type Consumer struct {
	Epoch         int32
	PreviousEpoch int32 `json:",omitempty"`
	CommitsFrom   int32 `json:",omitempty"` // the epoch since which the member has given up no partition

	Topics, Matched       []string `json:",omitempty"` // by their names, and by Regex
	Regex, Assignor, Rack string   `json:",omitempty"`

	Assigned Partitions `json:",omitempty"`
	Revoking Partitions `json:",omitempty"` // the member has been told to give these up
}

// A Protocol is a way of assigning, with what the member tells the group's leader.
type Protocol struct {
	Name     string
	Metadata []byte `json:",omitempty"`
}

// Metadata returns the member's metadata for a protocol, and whether the member has that protocol.
func (m *Member) Metadata(protocol string) ([]byte, bool) {
	for _, p := range m.Protocols {
		if p.Name == protocol {
			return p.Metadata, true
		}
	}
	return nil, false
}

// An Offset is a group's place in a stream.
type Offset struct {
	Stream   string // its name at the time of the commit
	Number   uint64 // of the stream's queue, so that a later stream of that name has no offsets
	Log      uint64 `json:",omitempty"` // for the Owner: the id of the stream's log, if it is not Number
	Next     int64  // the offset to read next; any value that a client has committed
	Metadata []byte `json:",omitempty"`
	Stamp    uint64 `json:",omitempty"` // higher for a later commit. In a transaction the time of adding counts
}
