package meta

import "github.com/warrenmq/warren/amqp"

// A Record is one definition. The types are VHost, User, Permission, TopicPermission, Exchange, Queue, Binding,
// Parameter and GlobalParameter.
type Record interface {
	key(b []byte) []byte   // appends the record's identity
	value(b []byte) []byte // appends the other fields, without version and checksum
}

// A VHost is a namespace of exchanges and queues. DefaultQueueType is "" if queues without a type are classic queues. A
// Protected vhost cannot be deleted.
type VHost struct {
	Name, Description  string
	Tags               []string
	DefaultQueueType   string
	Tracing, Protected bool
}

// A User is an account that may log in. Hashing is internal/auth's number for the hash function of PasswordHash.
type User struct {
	Name, PasswordHash string
	Hashing            uint8
	Tags               []string
	Limits             map[string]int64
}

// A Parameter configures a component in a vhost, such as a policy, the vhost's limits or a shovel. Value is JSON.
type Parameter struct{ VHost, Component, Name, Value string }

// A GlobalParameter is a parameter that belongs to no vhost. Value is JSON.
type GlobalParameter struct{ Name, Value string }

// A Permission holds a user's rights in a vhost, as regular expressions.
type Permission struct {
	VHost, User            string
	Configure, Write, Read string
}

// A TopicPermission holds the routing keys that a user may use with an exchange, as regular expressions.
type TopicPermission struct {
	VHost, User, Exchange string
	Write, Read           string
}

// An Exchange is a durable exchange that a client declared. If it holds messages it has a Number, like a Queue;
// otherwise Number is 0.
type Exchange struct {
	VHost, Name, Type    string
	Number               uint64
	AutoDelete, Internal bool
	Args                 amqp.Table
}

// A Queue is a durable queue. Number comes from Store.Number and is never reused, even for a queue of the same name, so
// a message log can use it to identify the queue.
type Queue struct {
	VHost, Name string
	Number      uint64
	AutoDelete  bool
	Args        amqp.Table
}

// A Binding leads from a durable exchange to a durable queue or exchange. All fields are part of its identity, but the
// order of Args is not.
type Binding struct {
	VHost, Source, Destination string
	ToExchange                 bool
	Key                        string
	Args                       amqp.Table
}

// A Change either puts a record, replacing any with the same identity, or deletes it.
type Change struct {
	key   []byte
	value []byte // nil deletes
}

// Put returns the change that stores r.
func Put(r Record) Change {
	key := r.key(nil)
	return Change{key, seal(key, r.value([]byte{version}))}
}

// Fits returns a *TooLargeError if c is too large to be stored.
func (c Change) Fits() error {
	if len(c.key) > maxKey || len(c.value) > MaxRecord {
		return &TooLargeError{len(c.key) + len(c.value)}
	}
	return nil
}

// Delete returns the change that removes the record with r's identity, if it exists. The other fields of r are ignored.
func Delete(r Record) Change { return Change{key: r.key(nil)} }
