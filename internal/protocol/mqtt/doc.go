// Package mqtt serves clients of MQTT 3.1, 3.1.1 and 5 on the shared session of package protocol. server.go
// registers it. Package packet has the encoding. Queues and package state keep all that outlasts a connection. "Spec"
// cites MQTT Version 5.0.
//
//	in MQTT                       in the broker
//	PUBLISH                       a publish to one topic exchange, with an annotation
//	session                       a queue for the filters with QoS 0, and a queue for the other filters
//	subscription                  a binding of such a queue; its arguments have the options
//	shared subscription           a queue for the group, with a consumer for each connected member
//	retained message, will        entries of the vhost's MQTT store
//	QoS 2 from the client         state.QoS2Sender
//	QoS 2 to the client           an entry of the session in the MQTT store, for each packet identifier
//
// # Invariants
//
//   - A connection holds its client id from before it looks at the session until after its last change of the session.
//   - A persistent session exists as long as its queue for QoS 1 exists. That queue is the session's identity in the
//     MQTT store.
//   - Each answer that promises something waits for the confirm of the queues or of the store. Answers leave in the
//     order of their requests (answers.go).
//   - Routing may bring a session more messages than its filters match, but never fewer. The connection discards the
//     surplus, and the second copy for overlapping filters (topic.go, conn.choose).
//   - A delivery with QoS 1 or 2 stays unsettled in its queue until the client's PUBACK or PUBCOMP. So the prefetch is
//     the client's Receive Maximum.
//   - In a persistent session, the store has the packet identifier of a message with QoS 2 from before its PUBLISH
//     until the queue can no longer deliver the message again (qos2.go).
//   - The connection's reader owns a conn. What queues' runners and the writer need is guarded by the outbox's mutex.
//     These goroutines leave all calls of queues to the reader (conn.wake).
//
// # Files
//
//	server, conn, connect, will   the connection, from CONNECT to its end
//	session, subscribe, share     queues and bindings
//	info                          what operators see
//	publish, retain, answers      from the client
//	deliver, qos1, qos2, retained   to the client
//	topic, annotation, convert    how a message of MQTT is a message of AMQP
package mqtt
