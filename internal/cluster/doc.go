// Package cluster connects a node to the other nodes of its cluster. internal/node creates a Net and Members, and
// implements the Handler.
//
// A node is identified by an ID in its data folder, not by a host name, and each start of its process is a new
// incarnation. A node has one port for other nodes. On each connection both ends prove that they know the join secret.
// The dialing end also states the purpose: the one link between the two nodes, the link's control connection, the
// consensus group, gossip, HTTP requests, a repair, or just a request for the node's identity.
//
//	identity.go  the node's ID and incarnation; statefile.go: its file, with a checksum and a backup
//	repair.go    the connections of a starting node that checks its data folder against the other nodes
//	handshake.go the handshake on each connection; refusal.go: reasons for refusing one
//	version.go   the comparison of cluster versions, also before a data folder is converted
//	secret.go    keys derived from the join secret, TLS with and without certificates
//	net.go       Net: the port; links.go: the links to other nodes
//	link.go      one connection between two nodes, and its reader; writer.go: its writes and heartbeats
//	delay.go     frames that wait for the next write
//	control.go   a second connection, for calls that must not wait behind messages
//	pace.go      flow control on slow lines; tcpinfo_linux.go: the system's measurements for it
//	frame.go     the format of data on a link; calls.go: requests and answers
//	attach.go    bodies that a link carries once for many frames; defer.go: large bodies, in pieces
//	consensus.go the transport for the consensus group
//	members.go   Members: the nodes that seem to be alive; gossip.go: the transport for gossip
//	discover.go  finding the first nodes; pods.go: finding them through Kubernetes
//
// A link delivers the frames about a queue in order, and without gaps until it breaks. Both ends notice a break.
// Members only reports which nodes seem to be alive. The consensus group, which is not part of this package, decides
// who belongs to the cluster and who leads what.
package cluster
