package queue_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	. "github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
)

// browse describes the messages from a place on, and advances the place.
func (r *historyRig) browse(q *Queue, at *Place) (all []string) {
	for {
		list, next, done, err := q.BrowseNext(*at, 2, 1<<20)
		if err != nil || len(list) > 2 {
			r.T.Errorf("%d messages, %v", len(list), err)
			return all
		}
		for _, f := range list {
			all = append(all, fmt.Sprintf("%d:%d/%d%s", f.Place.Level, f.Failures, f.Deliveries, headersOf(f.Message)))
		}
		ReleaseFound(list)
		*at = next
		if done {
			return all
		}
	}
}

func TestBrowseNext(t *testing.T) {
	Tiny(t)
	for name, c := range historyCases {
		for _, away := range []bool{false, true} {
			queuetest.Run(t, func(rig *queuetest.Rig) {
				r, at := newHistoryRig(rig), Front
				c.cfg.Name, c.cfg.Durable = "q", true
				if c.evict {
					r.Cache.Limit = 0
				}
				q, _ := r.open(c.cfg, queuetest.DeadLetterSettings(c.keep), away)
				m := queuetest.Message{Size: 1000, Persistent: true}
				r.Want(name+", empty", r.browse(q, &at), "[]")
				r.fill(q, 5, m)
				r.next(q, Ack)
				r.next(q, fail, "x-a", "1")
				r.next(q, Return)
				r.Want(name, r.browse(q, &at), "[0:1/2 x-a=1 0:0/0 0:0/0 0:0/0]")
				r.fill(q, 1, m)
				r.Want(name+", later", r.browse(q, &at), "[0:0/0]")
				r.Want(name+", the head", r.next(q, Ack), "1 x-a=1")
			})
		}
	}
}

func TestBrowseNextByPriorityWithoutExpired(t *testing.T) {
	queuetest.Run(t, func(rig *queuetest.Rig) {
		r := newHistoryRig(rig)
		q, _ := r.open(Config{Name: "q", MaxPriority: 3}, NoSettings(), true)
		for _, m := range []queuetest.Message{{Priority: 1}, {Priority: 1, Expiration: "5"}, {}, {Priority: 3}} {
			r.fill(q, 1, m)
		}
		time.Sleep(time.Second)
		r.Want("messages", r.browse(q, new(Front)), "[3:0/0 1:0/0 0:0/0]")
	})
}

// The leader is lost after a part of its answer. No message is repeated or left out.
func TestBrowseNextAfterFailover(t *testing.T) {
	for _, then := range []string{"relinked", "local", "none"} {
		queuetest.Run(t, func(rig *queuetest.Rig) {
			r, cfg := newHistoryRig(rig), Config{Name: "q", Durable: true}
			leader, _ := r.open(cfg, NoSettings(), false)
			r.fill(leader, 3, queuetest.Message{Size: 200 << 10, Persistent: true})
			q := NewProxy(cfg, NoSettings(), r, DefaultInboxMax)
			r.Adopt(q)
			link := queuetest.Connect(t, q, leader)
			q.Follow(link.Ends[0])
			q.Stats()
			synctest.Wait()
			link.Delay()
			result := make(chan string, 1)
			go func() {
				for n, at := 0, Front; ; {
					list, next, done, err := q.BrowseNext(at, 9, 1<<20)
					ReleaseFound(list)
					n, at = n+len(list), next
					if _, forClient := err.(*amqp.Error); done || err != nil {
						result <- fmt.Sprint(n, forClient)
						return
					}
				}
			}()
			synctest.Wait()
			link.Move(0, 100)
			synctest.Wait()
			link.Move(1, 1) // a frame has room for two messages
			synctest.Wait()
			want := "3 false"
			switch then {
			case "relinked":
				link.Slow = false
				link.Sever(false)
			case "local":
				leader.Follow(nil)
				q.Lead(Storage{Open: func() Log { return r.Store.Queue(2) }, Recovered: true, Cache: &r.Cache})
			case "none":
				q.Follow(nil)
				want = "0 true"
			}
			r.Want(then, <-result, want)
		})
	}
}
