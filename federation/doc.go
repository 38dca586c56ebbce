// Package federation brings messages from other brokers, the upstreams, to exchanges and queues of this one. Policies
// define the links, as in RabbitMQ's federation plugin, and either end may be a RabbitMQ.
//
// An exchange link declares an internal exchange at the upstream, with the bindings that clients have made to the
// exchange here, and consumes from a queue behind it: only messages that match a binding here cross the link. A queue
// link consumes from the upstream's queue, with low priority, while the queue here is empty and has idle consumers.
//
// internal/node creates the Federation and reports changed definitions to it. The Federation derives the links from
// policies, upstreams, exchanges and queues, and a link.Supervisor runs them. Links have no other state than these
// definitions and the queue at the upstream, so another node can continue them.
package federation
