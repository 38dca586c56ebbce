// Package stomp is the broker's side of STOMP 1.0, 1.1 and 1.2, with the destinations of RabbitMQ's plugin.
// server.go registers it. Package protocol has all that is common to the protocols, and
// docs/reference/stomp.md describes the behaviour.
//
// A connection is a protocol.Session with one protocol.Channel. Each SEND outside a transaction is a publish with a
// confirm, each subscription is a consumer, and each transaction is a protocol.AtomicTransaction.
//
// # Invariants
//
//   - The reader owns all state that a comment does not give to the outbox's mutex.
//   - Each message is copied out of its frame at once, so a frame is not needed after it has been handled.
//   - A RECEIPT is sent only after the queues have accepted all earlier messages of the connection. So receipts keep
//     the order of their frames. Only the receipt of a SEND in a transaction is later: it waits for the commit.
//   - Each fault ends the connection, and an ERROR is its last frame. A message that a queue refuses is a fault, also
//     if it has asked for no receipt. No receipt follows the refusal.
//   - The output consists of whole frames and heart-beats. The last header of a frame with a body is content-length.
//
// # Files
//
//	frame, encode            the codec
//	server, connect, conn    the connection; fault and close end it
//	destination, queue       what a destination stands for, and the queues that a frame declares
//	send, message            a SEND becomes a message, and a message becomes a MESSAGE
//	receipt, held            answers that wait for queues; frames that wait for an alarm or a rate
//	subscription, ack        consumers, and their unacknowledged deliveries
//	transaction              BEGIN, COMMIT and ABORT
package stomp
