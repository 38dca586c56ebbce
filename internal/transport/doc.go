// Package transport manages client sockets for all protocols. It accepts them, applies the limits, PROXY headers and
// TLS that protocols share, and checks all connections once a second. internal/node creates one Server and gives it
// listeners, each with its Protocol.
//
// A protocol gets a Conn for each client and returns a Handler. The connection has one permanent goroutine, its reader,
// which runs Handler.Serve. Any goroutine may append encoded output to the Conn's Outbox; a writer goroutine exists
// while the Outbox is not empty. Only the reader and the writer wait for the client.
//
// The package handles neither requests nor permissions: the protocol does, with internal/broker and internal/auth.
package transport
