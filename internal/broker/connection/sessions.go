package connection

// A SessionClient is a connection of AMQP 1.0. Each of its sessions is also a channel, whose number is higher by 1.
type SessionClient interface {
	Client
	Sessions() []SessionInfo // sorted by channel
}

// SessionInfo describes a session of AMQP 1.0 at one moment. The windows and the ids count transfer frames.
type SessionInfo struct {
	Peer
	Channel                                    uint16 // as in the frames
	HandleMax                                  uint32
	NextIncomingID, NextOutgoingID             uint32
	IncomingWindow                             uint32
	RemoteIncomingWindow, RemoteOutgoingWindow uint32
	Unsettled                                  int        // deliveries to the client
	Incoming, Outgoing                         []LinkInfo // seen from the broker, and sorted by handle
}

// LinkInfo describes an attached link of AMQP 1.0 at one moment.
type LinkInfo struct {
	Handle         uint32
	Name           string
	Address        string // of the broker's terminus; "" if the terminus has none
	Kind           string // of the terminus: exchange, anonymous, coordinator, queue, browser, replies or management
	SettleMode     string // of the sender: unsettled, settled or mixed
	MessageSizeMax uint64 // bytes; 0: no limit
	DeliveryCount  uint32
	Credit         int64 // messages
	Unsettled      int   // messages that wait for the receiver's outcome

	// only of an outgoing link
	Queue  string // "" unless the link consumes from a queue, or browses it
	Filter []byte // the encoded map of the source's filters; nil if there is none. Read-only
}
