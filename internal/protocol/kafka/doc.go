// Package kafka serves Kafka's protocol on Warren's streams, in the versions of Kafka 4.4. A topic is a topic.Topic.
// server.go registers it. docs/reference/kafka.md says what works, and docs/decisions/0043-kafka.md why.
//
// The package parses requests, checks permissions, and encodes responses. franz-go's kmsg is the codec, except for the
// request of Produce and the response to Fetch. Streams store the batches and recognise their repeats, and package
// groups has the groups and the transactions. Subscriptions give the records of share groups to their members.
//
// # Invariants
//
//  1. Responses have the order of their requests. The reader handles one request at a time, and waits itself. Only a
//     Produce is answered later, so that one sync covers many. Any other request first waits for those answers.
//  2. Any node serves any partition and any group. So stale metadata costs a hop and no error. A node that is
//     cut off serves nothing: see awaitCluster.
//  3. Only a stream's leader can say that an offset is out of range. Only a node that knows the present definitions
//     says that a topic or a committed offset does not exist. Clients would otherwise reset their positions.
//  4. Each request is checked against the permissions, and a Fetch again after each wait.
//  5. A request takes bounded memory, which counts against its user's budget: see decode and memory.go.
package kafka
