package groups

// This file has what nodes send each other, as JSON. All strings must be valid UTF-8.

// A Code is the outcome of a request: one of Kafka's error codes, Behind, or Wait.
type Code int16

// The codes.
const (
	OK                   Code = 0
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

	Behind Code = 200  // the commit is OnlyForward, and would lower an offset
	Wait   Code = 1000 // ask again: after Join with AwaitJoin, and after Sync with Sync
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
	Restore // Offsets, of which the group gets those that it lacks. A new group gets the Caller's User, and Shared
)

// writes reports whether the operation is answered only when its record is committed.
func (op Operation) writes() bool { return op >= Commit }

// CreatesGroups reports whether the operation may create its group.
func (op Operation) CreatesGroups() bool { return op == Join || op == Commit || op == Restore }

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

	WithMembers, WithOffsets, OnlyForward, Shared bool `json:",omitempty"`

	// Paged lets the response to List end early, see Response.Next. Older leaders ignore it and Group, and list all.
	Paged bool `json:",omitempty"`
}

// A Response answers a Request.
type Response struct {
	Code Code `json:",omitempty"`
	// Groups has one group for Describe and for a join. Only the leader's join has the Members.
	Groups []Group `json:",omitempty"`
	// Assigned says that a static leader has come back, and that the group keeps its assignments.
	Assigned   bool   `json:",omitempty"`
	Assignment []byte `json:",omitempty"` // for Sync
	Codes      []Code `json:",omitempty"` // for each of Leaving
	Next       string `json:",omitempty"` // for List: the Group of the next page; "" after the last
}

// A State is the state of a group, by Kafka's name.
type State string

// The states.
const (
	Empty      State = "Empty"
	Preparing  State = "PreparingRebalance"
	Completing State = "CompletingRebalance"
	Stable     State = "Stable"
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

	// Shared says that another user has joined. The creator then needs to be Trusted too. Otherwise anybody could take
	// the name of a group early, and disturb its members later.
	Shared bool `json:",omitempty"`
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
}
