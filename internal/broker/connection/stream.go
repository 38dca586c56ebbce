package connection

// A StreamClient is a Client of the stream protocol. It has publishers and subscriptions in place of channels.
type StreamClient interface {
	Client
	Publishers() []PublisherInfo       // sorted by ID
	Subscriptions() []SubscriptionInfo // sorted by ID
}

// PublisherInfo describes a publisher of the stream protocol at one moment.
type PublisherInfo struct {
	Peer
	ID        int
	Stream    string
	Reference string // "": no deduplication

	Published, Confirmed, Errored int64 // messages; a sub-entry batch counts as all its messages
}

// SubscriptionInfo describes a subscription of the stream protocol at one moment. As a consumer it has channel 0, and
// its properties are the Arguments.
type SubscriptionInfo struct {
	ConsumerInfo
	ID        int
	Credit    int64 // chunks
	Delivered int64 // messages
}

// ConsumersOf returns the consumers of a client of any protocol.
func ConsumersOf(c Client) (all []ConsumerInfo) {
	for _, ch := range c.Channels() {
		all = append(all, ch.Consumers...)
	}
	if s, ok := c.(StreamClient); ok {
		for _, sub := range s.Subscriptions() {
			all = append(all, sub.ConsumerInfo)
		}
	}
	return all
}
