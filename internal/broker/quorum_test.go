package broker

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
)

// A late Cluster is not ready from some time on, and takes a while to commit.
type late struct {
	*member
	lostAt time.Time
	why    error
	takes  time.Duration
}

func (l *late) Ready() error {
	if time.Now().Before(l.lostAt) {
		return nil
	}
	return l.why
}

func (l *late) Propose(ops ...[]byte) ([]any, error) {
	time.Sleep(l.takes)
	if err := l.Ready(); err != nil {
		return nil, err
	}
	return l.member.Propose(ops...)
}

func TestDeclareWithoutQuorum(t *testing.T) {
	const timeout = 30 * time.Second
	cut, paused := errors.New("cut off"), amqp.Errorf(amqp.ConnectionForced, "paused")
	for _, tt := range []struct {
		name, kind string
		lostAfter  time.Duration
		why        error
		want       amqp.Code
		within     time.Duration
	}{
		{"stream", "stream", 0, cut, amqp.ResourceError, 9 * time.Second},
		{"stream while the lease lasts", "stream", time.Second, cut, amqp.ResourceError, 9 * time.Second},
		{"stream in a slow cluster", "stream", time.Hour, cut, 0, timeout},
		{"stream on a paused node", "stream", 0, paused, amqp.ConnectionForced, 0},
		{"quorum queue", "quorum", 0, cut, amqp.InternalError, 10 * time.Second},
		{"quorum queue on a paused node", "quorum", 0, paused, amqp.ConnectionForced, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			m := newWorld(t).nodes[0]
			if _, err := m.b.PutVHost("/", nil, ""); err != nil {
				t.Fatal(err)
			}
			began := time.Now()
			m.b.opt.Cluster = &late{m, began.Add(tt.lostAfter), tt.why, timeout}
			s := QueueSpec{Name: "q", Durable: true, Args: amqp.Table{{Name: "x-queue-type", Value: tt.kind}}}
			_, _, err := m.b.find("/").DeclareQueue(s, nil, nil)
			if took := time.Since(began); amqp.CodeOf(err) != tt.want || took > tt.within {
				t.Errorf("%s: %v after %v, want %d within %v", tt.name, err, took, tt.want, tt.within)
			} else if err != nil && err.(*amqp.Error).Transient != (tt.want == amqp.ResourceError) {
				t.Errorf("%s: %#v", tt.name, err)
			}
			time.Sleep(timeout) // for Propose to end
		})
	}
}

// leaderless returns the operator's access to a vhost with the stream "s", which has no leader.
func leaderless(t *testing.T) Access {
	b := newWorld(t).nodes[0].b
	if _, err := b.PutVHost("/", nil, ""); err != nil {
		t.Fatal(err)
	}
	v := b.find("/")
	s := QueueSpec{Name: "s", Durable: true, Args: amqp.Table{{Name: "x-queue-type", Value: "stream"}}}
	q, _, err := v.DeclareQueue(s, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	q.Follow(nil)
	return Access{VHost: v, User: b.Users().Root("operator")}
}

// A publish by HTTP gets an answer although its stream has no leader, and at once if the node gives up.
func TestPublishToStreamWithoutLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := leaderless(t)
		time.AfterFunc(time.Second, a.VHost.broker.FailPending)
		for _, want := range []time.Duration{time.Second, streamTimeout} {
			began := time.Now()
			_, err := a.Publish(t.Context(), "", "s", new(amqp.Properties), nil, "test")
			if took := time.Since(began); amqp.CodeOf(err) != amqp.ResourceError || took != want {
				t.Errorf("%v after %v, want 506 after %v", err, took, want)
			}
		}
	})
}
