package groups

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/warrenmq/warren/internal/test/long"
)

// A consumer is the model of a client, of either protocol. A classic consumer is cooperative.
type consumer struct {
	*rig
	id             MemberID
	classic, joins bool
	assignor       string
	wants          []string
	epoch          int32
	owned, told    Partitions
}

func (r *rig) setTopic(name string, id byte, partitions int) {
	topics := maps.Clone(*r.topics.Load())
	topics[name] = Topic{[16]byte{name[0], id}, partitions}
	r.topics.Store(&topics)
}

func (r *rig) consumer(name string, topics ...string) *consumer {
	return &consumer{rig: r, id: idOf(name), wants: topics}
}

// send makes a full heartbeat, whose response the consumer does not see yet.
func (c *consumer) send() Response {
	request := Request{Operation: ConsumerHeartbeat, Member: c.id, Generation: c.epoch}
	request.Update = Update{Topics: &c.wants, Assignor: c.assignor, Owned: Partitions{}, Full: true}
	maps.Copy(request.Update.Owned, c.owned)
	if c.epoch == EpochJoin {
		request.Candidate = joining(c.id.ID+"@"+c.id.Instance, false).Candidate
	}
	return c.do(request)
}

func (c *consumer) heartbeat() Code {
	switch response := c.send(); response.Code {
	case OK:
		c.epoch, c.told = response.Epoch, nil
		for _, t := range response.Topics {
			for _, index := range t.Partitions {
				c.told.add(string(t.ID[:1]), index)
			}
		}
	case FencedEpoch, UnknownMember:
		c.epoch, c.owned, c.told = EpochJoin, nil, nil
		fallthrough
	default:
		return response.Code
	}
	return OK
}

// step makes the next request, and follows the response at once.
func (c *consumer) step() {
	if !c.classic {
		c.heartbeat()
		c.owned = c.told
		return
	}
	if !c.joins && c.epoch > 0 {
		c.joins = c.ask(Heartbeat, c.id.ID, c.epoch).Code != OK
		return
	}
	metadata := kmsg.ConsumerMemberMetadata{Version: 1, Topics: c.wants}
	for name, list := range c.owned {
		metadata.OwnedPartitions = append(metadata.OwnedPartitions,
			kmsg.ConsumerMemberMetadataOwnedPartition{Topic: name, Partitions: list})
	}
	request := joining(c.id.ID, false, "cooperative-sticky")
	request.Candidate.Protocols[0].Metadata = metadata.AppendTo(nil)
	joined := c.do(request)
	if joined.Code != OK {
		return
	}
	c.epoch = joined.Groups[0].Generation
	sync := Request{Operation: Sync, Member: c.id, Generation: c.epoch, Assignments: map[string][]byte{}}
	for _, m := range joined.Groups[0].Members { // as the leader it lets all keep what they have
		s, _ := parseSubscription(m.Protocols[0].Metadata)
		sync.Assignments[m.ID] = s.owned.Encode()
	}
	if synced := c.do(sync); synced.Code == OK {
		told := (&Member{Assignment: synced.Assignment}).Partitions()
		c.owned, c.joins = told, c.owned.without(told) != nil
	}
}

func settle(consumers ...*consumer) {
	for range 10 {
		for _, c := range consumers {
			c.step()
		}
	}
}

func (ps Partitions) count() (n int) {
	for _, list := range ps {
		n += len(list)
	}
	return n
}

func TestPartitionMovesWhenItsOwnerHasGivenItUp(t *testing.T) {
	run(t, func(r *rig) {
		r.setTopic("t", 1, 4)
		a, b := r.consumer("a", "t"), r.consumer("b", "t")
		a.step()
		r.Want("the first answer", a.owned, "map[t:[0 1 2 3]]")
		b.step()
		a.heartbeat()
		r.Want("the owner keeps its epoch", fmt.Sprint(a.epoch, a.told), "1 map[t:[2 3]]")
		r.restart()
		a.heartbeat()
		b.step()
		r.Want("the newcomer meanwhile", fmt.Sprint(b.owned, r.state()), "map[]Reconciling 2 a b")
		r.wantCode("the owner's last commit", r.commit("a", 1, 1, 5), OK)
		a.owned = a.told
		a.send() // the response is lost
		a.step()
		b.step()
		r.Want("the newcomer", fmt.Sprint(b.owned, r.state()), "map[t:[0 1]]Stable 2 a b")
		r.wantCode("a late commit", r.commit("a", 1, 1, 4), StaleEpoch)
		r.setTopic("t", 1, 6)
		settle(a, b)
		r.wantCode("a commit from before a gain", r.commit("a", 2, 1, 6), OK)
		r.Want("partitions", []int{a.owned.count(), b.owned.count()}, "[3 3]")
		a.epoch += 5
		r.wantCode("a wrong epoch", a.heartbeat(), FencedEpoch)
	})
}

func TestMemberThatKeepsItsPartitionsIsRemoved(t *testing.T) {
	run(t, func(r *rig) {
		r.setTopic("t", 1, 2)
		a, b := r.consumer("a", "t"), r.consumer("b", "t")
		a.step()
		for b.step(); a.heartbeat() == OK; b.step() {
			time.Sleep(time.Second)
		}
		b.step()
		r.Want("the other member", b.owned, "map[t:[0 1]]")
	})
}

func TestStaticConsumer(t *testing.T) {
	run(t, func(r *rig) {
		r.setTopic("t", 1, 4)
		a, b, next := r.consumer("a@i", "t"), r.consumer("b", "t"), r.consumer("c@i", "t")
		settle(a, b)
		had := a.owned
		r.wantCode("an early successor", next.heartbeat(), UnreleasedInstance)
		a.epoch = EpochAway
		a.send()
		r.restart()
		settle(b)
		next.step()
		r.Want("the successor", next.owned, fmt.Sprint(had))
		a.epoch = next.epoch
		r.wantCode("the predecessor", a.heartbeat(), Fenced)
	})
}

func TestRangesJoinTopicsByNumber(t *testing.T) {
	run(t, func(r *rig) {
		r.setTopic("t", 1, 3)
		r.setTopic("u", 1, 3)
		a, b := r.consumer("a", "t", "u"), r.consumer("b", "t", "u")
		a.assignor = Range
		settle(b, a)
		r.Want("partitions", fmt.Sprint(a.owned, b.owned), "map[t:[0 1] u:[0 1]] map[t:[2] u:[2]]")
	})
}

func TestCustomAssignorPreventsTheUpgrade(t *testing.T) {
	run(t, func(r *rig) {
		custom := joining("a", false, "stream")
		custom.Candidate.Protocols[0].Metadata = (&kmsg.ConsumerMemberMetadata{UserData: []byte{1}}).AppendTo(nil)
		r.wantCode("the classic join", r.do(custom).Code, OK)
		r.wantCode("the upgrade", r.consumer("b").heartbeat(), NotFound)
		r.group = "other"
		r.wantCode("a new group", r.consumer("b").heartbeat(), OK)
		r.wantCode("the classic join in it", r.do(custom).Code, InconsistentProtocol)
	})
}

// A new member takes its share, and no other partition moves.
func TestUniformMovesLittle(t *testing.T) {
	run(t, func(r *rig) {
		r.setTopic("t", 1, 17)
		r.setTopic("u", 1, 6)
		var all []*consumer
		for i := range 9 {
			var before []Partitions
			for _, c := range all {
				before = append(before, c.owned)
			}
			all = append(all, r.consumer(fmt.Sprint(i), "t", "u"))
			settle(all...)
			for k, had := range before {
				r.Want("partitions that an old member has gained", all[k].owned.without(had), "map[]")
			}
			r.Want("the newcomer's share", all[i].owned.count(), fmt.Sprint(23/(i+1)))
		}
	})
}

// Whatever members of both protocols do, no partition has two owners, and in the end each has one.
func TestRandomConsumers(t *testing.T) {
	for seed := range uint64(long.Pick(20, 1000)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			run(t, func(r *rig) {
				random, all := rand.New(rand.NewPCG(seed, 1)), []*consumer{r.consumer("first", "t")}
				r.setTopic("t", 1, 5)
				for step := range 200 {
					all = r.randomStep(random, step, all)
					r.wantSingleOwners(all)
				}
				all = append(all, r.consumer("last"))
				for _, c := range all {
					c.wants, c.joins = []string{"t", "u"}, true
				}
				for range 4 { // after a restart a classic group waits for members that had left during a rebalance
					time.Sleep(sessionTimeout / 2)
					settle(all...)
				}
				total := r.Topic("t").Partitions + r.Topic("u").Partitions
				r.Want("owned partitions", r.wantSingleOwners(all), fmt.Sprint(total))
				for _, c := range all {
					if n := c.owned.count(); n < total/len(all) || n > (total+len(all)-1)/len(all) {
						r.T.Errorf("%s has %d of %d partitions, among %d members", c.id.ID, n, total, len(all))
					}
				}
				time.Sleep(3 * sessionTimeout)
				r.Want("records", r.records(), "0")
				r.Want("memory", r.memory.Used(), "0")
			})
		})
	}
}

func (r *rig) randomStep(random *rand.Rand, step int, all []*consumer) []*consumer {
	i, wants := random.IntN(len(all)), [][]string{{"t"}, {"u"}, {"t", "u"}}[random.IntN(3)]
	switch c, n := all[i], random.IntN(40); {
	case n < 3 && len(all) < 6:
		all = append(all, r.consumer(fmt.Sprint(step), wants...))
		all[len(all)-1].classic = n > 0
	case n < 5 && len(all) > 1:
		r.do(Request{Operation: Leave, Leaving: []MemberID{c.id}})
		return slices.Delete(all, i, i+1)
	case n == 5:
		c.wants, c.joins = wants, true
	case n == 6:
		r.setTopic(wants[0], 1, r.Topic(wants[0]).Partitions+1)
	case n == 7:
		r.restart()
	case n < 10 && !c.classic && c.epoch > 0:
		c.send()
	case n < 16 && !c.classic:
		c.heartbeat()
	default:
		c.step()
	}
	return all
}

// wantSingleOwners returns the number of owned partitions.
func (r *rig) wantSingleOwners(all []*consumer) (n int) {
	r.T.Helper()
	for i, c := range all {
		n += c.owned.count()
		for _, o := range all[:i] {
			if !c.owned.without(o.owned).equal(c.owned) {
				r.T.Fatalf("%s has %v, and %s has %v", c.id.ID, c.owned, o.id.ID, o.owned)
			}
		}
	}
	return n
}
