// Package diagnosis finds what is wrong with a node and its cluster. Each Finding says what is wrong, why, and what to
// do. One diagnosis feeds the call GET /api/doctor, and through that call mqctl doctor and the web pages. It also feeds
// the metrics. docs/reference/doctor.md describes each check.
//
// internal/node creates the Checker, runs it, and passes its Routes to the management API. A pass reads snapshots of
// the node's queues, clients and links. It compares them with the records of the previous pass, because most
// conditions are normal for a moment. The Checker makes a pass every few seconds, and for a request.
//
// Each node examines its own clients and links, and the queues that it leads. The node that gets a request merges the
// findings of the running nodes. The package repairs nothing, and nothing on the path of a message calls it.
//
// A new check needs a line in finding.go or, for a protocol, an Extension. It also needs a row in that page, an example
// alert, a Chinese title and a test that causes it. TestEveryCheckIsComplete requires all of these.
package diagnosis
