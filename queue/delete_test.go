package queue

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// deletionOwner fails the test if a queue asks to be deleted.
type deletionOwner struct {
	nobody
	t *testing.T
}

func (o deletionOwner) Expired(q *Queue) { o.t.Errorf("%s is reported as unused", q.Config()) }

// DeleteAll has the results of one Delete after the other, but deletions without conditions share their round trips.
func TestDeleteAll(t *testing.T) {
	const none, queues = -1, 5
	for _, tt := range []struct {
		name       string
		ifEmpty    []int // queues; each but queue 0 has messages
		down, dies int   // the queue whose leader is unreachable from the start, and after the probes
		dropped    []int
		left       []int
		err        string
		trips      int
	}{
		{"no conditions", nil, none, none, []int{0, 1, 2, 3, 4}, nil, "", 4},
		{"a condition is met", []int{0}, none, none, []int{0, 1, 2, 3, 4}, nil, "", 6},
		{"a condition is not met", []int{2}, none, none, []int{0, 1}, []int{2, 3, 4}, "not empty", 4},
		{"a leader is down", nil, 2, none, []int{0, 1}, []int{2, 3, 4}, "is down", 3},
		{"the last leader is down", nil, 4, none, []int{0, 1, 2, 3}, []int{4}, "is down", 3},
		{"a leader fails after its probe", nil, none, 2, []int{0, 1, 0, 3, 4}, []int{2}, "", 4},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				events, release := benchEvents(10)
				defer release()
				var list []Deletion
				var leaders []*Queue
				var links []*link
				for i := range queues {
					cfg, owner := Config{Name: fmt.Sprint("q", i)}, deletionOwner{t: t}
					leader := New(cfg, NoSettings(), owner, DefaultInboxMax, Storage{})
					proxy := NewProxy(cfg, NoSettings(), owner, DefaultInboxMax)
					defer leader.Remove()
					defer proxy.Remove()
					leader.Submit(events[:i])
					l := connect(t, proxy, leader)
					l.Delay()
					if i != tt.down {
						proxy.Follow(l.Ends[0])
					}
					list = append(list, Deletion{Queue: proxy, IfEmpty: slices.Contains(tt.ifEmpty, i)})
					leaders, links = append(leaders, leader), append(links, l)
				}
				var dropped []int
				result := make(chan error, 1)
				go func() { // ends with the deletions
					var err error
					dropped, err = DeleteAll(list)
					result <- err
				}()
				move := func(direction int) (moved int) {
					synctest.Wait()
					for _, l := range links {
						moved += l.Move(direction, 100)
					}
					synctest.Wait()
					return moved
				}
				trips := 0
				for len(result) == 0 {
					if trips == 2 && tt.dies != none {
						synctest.Wait()
						links[tt.dies].Sever(true)
					}
					if move(0) > 0 {
						move(1)
						trips++
					} else if len(result) == 0 {
						time.Sleep(LeaderTimeout * time.Millisecond)
						synctest.Wait()
					}
				}
				err := <-result
				if (err == nil) != (tt.err == "") || !strings.Contains(fmt.Sprint(err), tt.err) {
					t.Errorf("the error is %v, want %q", err, tt.err)
				}
				var left []int
				for i, q := range leaders {
					if _, there, _ := q.Touch(); there {
						left = append(left, i)
					}
				}
				if !slices.Equal(dropped, tt.dropped) || !slices.Equal(left, tt.left) || trips > tt.trips {
					t.Errorf("dropped %v and left %v in %d round trips, want %v, %v and %d",
						dropped, left, trips, tt.dropped, tt.left, tt.trips)
				}
			})
		})
	}
}
