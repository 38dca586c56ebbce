package migrate

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/warrenmq/warren/internal/link"
	"github.com/warrenmq/warren/internal/mgmt/client"
)

// A transfer moves messages in one direction, queue by queue and vhost by vhost.
type transfer struct {
	*Migration
	from, to       *Broker
	restoringOrder bool // only queues with messages at both ends
	inspects       bool // the source is read over AMQP 1.0 too; see native.go

	sessions map[string]*session // by vhost: the current one, and those of blocked jobs
	blocked  map[queueID]*job    // jobs that keep messages which the destination has refused

	touched      map[queueID]bool   // queues from which messages were moved
	latest       map[queueID]bool   // the same, in the latest pass
	reported     map[queueID]string // reported faults
	failures     map[queueID]int    // jobs in a row that have ended with a requeuedError
	vhosts       map[string]bool    // whether the vhost exists at the destination
	down         map[string]error   // why a vhost cannot be opened, in the latest pass
	reportedDown map[string]string  // such reasons that were reported
	moved        uint64             // messages that the destination has confirmed
	missing      uint64             // part of moved that its queue does not have
}

func (m *Migration) newTransfer(from, to *Broker) *transfer {
	return &transfer{
		Migration: m, from: from, to: to, inspects: from == m.Old && m.reads10,
		sessions: make(map[string]*session), blocked: make(map[queueID]*job), touched: make(map[queueID]bool),
		reported: make(map[queueID]string), failures: make(map[queueID]int), vhosts: make(map[string]bool),
		reportedDown: make(map[string]string),
	}
}

// all moves the messages of all queues, or of those in only, and returns their number. An error of a single queue does
// not stop the pass.
func (t *transfer) all(ctx context.Context, only map[queueID]bool) (moved uint64, err error) {
	t.latest, t.down = make(map[queueID]bool), make(map[string]error)
	queues, err := t.queues(ctx, t.from)
	if err != nil {
		return 0, err
	}
	for _, q := range queues {
		if !t.moves(&q) || only != nil && !only[q.queueID] || t.abandoned(q.queueID) {
			continue
		}
		if ok, err := t.vhostExists(ctx, q.VHost); err != nil {
			return moved, err
		} else if !ok {
			if q.Messages > 0 {
				t.fault(q.queueID, fmt.Sprintf("its vhost is not at %s; its %d messages stay", t.to.Name, q.Messages))
			}
			continue
		}
		move := t.move
		if q.stream() {
			move = t.copyStream
		}
		n, err := move(ctx, &q)
		moved += n
		t.moved += n
		if n > 0 {
			t.touched[q.queueID], t.latest[q.queueID] = true, true
			delete(t.failures, q.queueID)
		}
		switch {
		case err == nil:
			delete(t.reported, q.queueID)
		case ctx.Err() != nil:
			return moved, ctx.Err()
		case errors.As(err, new(fatal)):
			return moved, err
		default:
			t.failed(q.queueID, err)
		}
	}
	return moved, nil
}

// A fatal error ends the migration, not only the job of one queue.
type fatal struct{ error }

// moves reports whether t moves or copies the messages of q.
func (t *transfer) moves(q *queue) bool {
	return !q.Exclusive && q.Subscription == nil && (!q.stream() || t.copiesStreams())
}

// failed reports the error of a queue's job, and counts a failure if the job has requeued messages.
func (t *transfer) failed(at queueID, err error) {
	if err == t.down[at.VHost] { // one line is enough for all queues of the vhost
		t.reported[at] = err.Error()
		if t.reportedDown[at.VHost] != err.Error() {
			t.reportedDown[at.VHost] = err.Error()
			t.Say("vhost '%s': %v", at.VHost, err)
		}
		return
	}
	t.fault(at, link.Reason(err))
	if !errors.As(err, new(*requeuedError)) {
		return
	}
	t.failures[at]++
	if t.Follow && t.abandoned(at) {
		t.Say("%s: is left out until the next run, because each attempt returns messages", at)
	}
}

// abandoned reports whether this run leaves a queue alone from now on, so as not to use up a delivery limit. With
// Follow a queue has a second chance, as the cause may be a connection that has failed once.
func (t *transfer) abandoned(at queueID) bool {
	return t.failures[at] > 1 || t.failures[at] == 1 && !t.Follow
}

// release ends the blocked job of a queue, if there is one.
func (t *transfer) release(at queueID) {
	if j := t.blocked[at]; j != nil {
		j.close()
		delete(t.blocked, at)
	}
}

// copiesStreams reports whether t copies the messages of streams. Streams are not copied back: the old broker still has
// the original messages, and would get them twice.
func (t *transfer) copiesStreams() bool { return t.from == t.Old && !t.restoringOrder }

// fault reports the fault of a queue, once.
func (t *transfer) fault(at queueID, what string) {
	if t.reported[at] != what {
		t.reported[at] = what
		t.Say("%s: %s", at, what)
	}
}

// vhostExists reports whether the vhost exists at the destination.
func (t *transfer) vhostExists(ctx context.Context, vhost string) (bool, error) {
	ok, known := t.vhosts[vhost]
	if known {
		return ok, nil
	}
	err := t.to.API.Get(ctx, client.Path("vhosts", vhost), nil)
	if err != nil && client.Refused(err) != http.StatusNotFound {
		return false, fmt.Errorf("%s: %w", t.to.Name, err)
	}
	t.vhosts[vhost] = err == nil
	return err == nil, nil
}
