package system

import (
	"math"
	"testing"
	"testing/synctest"

	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
)

// A blocker keeps the runner that answers it busy until the channel is closed.
type blocker chan struct{}

func (b blocker) Confirmed([]uint64, bool) { <-b }

// A message that is on its way while its queue refuses an earlier message does not overtake that message.
func TestRefusalKeepsTheOrder(t *testing.T) {
	const twoCommits = "prep:A1 prep:B1 sync > +A1 +B1 | "
	for name, script := range map[string]string{
		"the refusal and the next message share a batch": twoCommits + `
			commit:A sync > +commit | hold fail-queue commit:B sync release sync-queue > +commit |
			wait:1000 sync-queue get > A1 B1`,
		"the next message is on the link to the leader": twoCommits + `
			link commit:A sync move > +commit | commit:B sync fail-queue move sync-queue move > +commit |
			wait:1000 move sync-queue move get > A1 B1`,
		"the next message would be repeated after a broken link": twoCommits + `
			link commit:A sync move > +commit | commit:B sync fail-queue move-back sever move sync-queue > +commit |
			move wait:1000 move sync-queue move get > A1 B1`,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newTxRig(t)
				defer r.end()
				leader, held := r.To, make(chan struct{})
				defer leader.Remove()
				var link *queuetest.Link
				r.Play(script, func(word string) {
					switch word {
					case "hold": // the queue's runner is busy
						leader.Post(queue.Resumed(blocker(held), 0))
					case "release":
						close(held)
					case "link": // another node leads the queue
						r.To = queue.NewProxy(*leader.Config(), queue.NoSettings(), r, queue.DefaultInboxMax)
						link = queuetest.Connect(t, r.To, leader)
						link.Delay()
						r.To.Follow(link.Ends[0])
					case "move":
						for link.Move(0, math.MaxInt)+link.Move(1, math.MaxInt) > 0 {
							synctest.Wait()
						}
					case "move-back":
						link.Move(1, math.MaxInt)
					case "sever":
						link.Sever(false)
					case "get":
						for got := true; got; {
							got, _ = leader.Get(&txSession{r: r}, true)
						}
					default:
						r.do(word)
					}
					synctest.Wait()
				})
				if link != nil {
					link.Sever(true)
				}
			})
		})
	}
}
