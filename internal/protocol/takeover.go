package protocol

import (
	"time"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/connection"
)

// A TakeoverHandler is the Handler of a protocol whose connections have a client id.
type TakeoverHandler interface {
	Handler
	// TakenOver says that the connection must end, because a new connection has claimed its client id. The reader calls
	// it, and the connection may be closing already. If the client keeps the reader waiting for a second, the socket is
	// closed instead, and Receive fails.
	TakenOver()
}

// TakeoverGrace is how long a client can delay TakenOver by not reading, and the end of its connection by sending.
const TakeoverGrace = time.Second

// ClaimClientID makes id the session's own in its vhost, on all nodes. Call it after Open. The Handler must be a
// TakeoverHandler. ClaimClientID ends the connection that had the id, and returns when that connection has called
// ReleaseClientID, or after 4 seconds. The error is broker.ErrTakenOver: a simultaneous connection has won.
func (s *Session) ClaimClientID(id string) (err error) {
	s.SetBusy(true) // other connections and nodes are asked
	defer s.SetBusy(false)
	s.claim, err = s.vhost.Broker().ClientIDs.Claim(s.vhost.Name, id, (*clientIDHolder)(s))
	return err
}

// ClaimedID returns the id of ClaimClientID. It may be called only until ReleaseClientID.
func (s *Session) ClaimedID() string { return s.claim.ID() }

// ReleaseClientID lets a connection that is taking over continue. Call it when that connection can no longer meet
// anything of this one: after CloseChannels, the will and the last change of the session, and before DiscardInput. End
// calls it too. It does nothing if the session has no claim.
func (s *Session) ReleaseClientID() {
	s.takenOver = s.claim.Release() || s.takenOver
	s.claim = nil
}

// A clientIDHolder is the clientid.Holder of a session.
type clientIDHolder Session

// Evict implements clientid.Holder.
func (s *clientIDHolder) Evict() {
	s.InterruptWithin(TakeoverGrace, s.handler.(TakeoverHandler).TakenOver)
}

// Client implements clientid.Holder.
func (s *clientIDHolder) Client() connection.Client { return s.handler }

// CommitEdit is broker.SessionEdit.Commit, for an edit from the session's Access. The new exclusive queues are deleted
// when the session's channels are closed. Access().VHost.Queue(name, Access().Owner) then returns a declared queue.
func (s *Session) CommitEdit(e *broker.SessionEdit) error {
	made, err := e.Commit()
	for _, q := range made {
		s.own(q)
	}
	return err
}
