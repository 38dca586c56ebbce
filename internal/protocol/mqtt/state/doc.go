// Package state keeps what MQTT stores besides its messages: retained messages, the entries of persistent sessions,
// wills, and the packet ids of QoS 2. Package mqtt calls it, and registers its two types of system queues. This package
// knows no packets. The head of store.go and of qos2.go has the invariants of each engine.
//
//	Store   vhost.go connects it to the broker; store*.go is the engine
//	QoS2    qos2_sender.go likewise; the other qos2*.go are the engine
//
// A Writer writes to the store. A read blocks, and works on any node. It sees each write that has reached the leader
// before, and so each write that this node has flushed. A read fails after some seconds without a leader. In a vhost
// without a store a read costs nothing. All errors are for the client.
package state
