// Package quota enforces the limits that hold for a whole cluster: the rates of users, vhosts and queues, the stored
// bytes of vhosts, and the numbers of connections and channels. The package only counts, and tells how long to wait.
// internal/broker/admission applies that to effects, internal/broker supplies the limits, and internal/node carries the
// calls between nodes. docs/decisions/0039-quotas.md has the reasons.
//
//	Registry                  one per node; asks the other nodes for their use
//	├─ tenant                 a vhost, a user or a queue
//	│  ├─ limiter             a token bucket for one rate, filled at this node's share
//	│  └─ Storage             whether a vhost is full; open transactions have Reservations in it
//	└─ Account                the connections of one user to one vhost
//	   └─ Quotas              the limiters and the Storage that apply to the Account; nil if there are none
//	      └─ Meter            one publisher's or consumer's tokens, taken by the batch
//
// # Invariants
//
//   - No message waits for another node. Only a new connection or channel does, if a limit applies to it.
//   - A node without limits has no timer, and makes no calls.
//   - A rate is divided by max-min fairness. Each node computes its own share from the demands of the other nodes, so
//     there is no coordinator. The shares may add up to more than the rate for one period after a demand has changed.
//   - Clients that wait for a limiter get their tokens in the order in which they have asked.
//   - A client asks its user's limiters first, and its vhost's last. A waiting client has no tokens of the later
//     limiters.
//   - Only a measurement makes a vhost full. An estimate merely causes an earlier measurement.
//   - The Registry calls no other package while its mutex is held. So a caller may hold any lock.
package quota
