package dispatch

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
)

func TestResults(t *testing.T) {
	const (
		confirms = iota
		refuses
		givesReason
		silent
	)
	var owner queuetest.NopOwner
	for _, tt := range []struct {
		name  string
		items [][]int // for each item, the answers of its queues
		want  []Result
	}{
		{"no publishes", [][]int{{}}, []Result{{}}},
		{"all queues confirm", [][]int{{confirms, confirms}, {confirms}}, []Result{{}, {}}},
		{"one refusal fails only its item", [][]int{{refuses, confirms}, {confirms}}, []Result{{Refused: true}, {}}},
		{"a reason is kept", [][]int{{givesReason, confirms}}, []Result{{Refused: true, Reason: queue.TooMany}}},
		{"a queue does not answer", [][]int{{confirms}, {confirms, silent}}, []Result{{}, {Unconfirmed: true}}},
		{"refused and unconfirmed", [][]int{{refuses, silent}}, []Result{{Refused: true, Unconfirmed: true}}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := New(len(tt.items))
				var unanswered []uint64
				for item, answers := range tt.items {
					for _, answer := range answers {
						set := queue.NoSettings()
						if answer == refuses {
							set.MaxLength, set.Overflow = 0, queue.RejectPublish
						}
						q := queue.New(queue.Config{}, set, owner, queue.DefaultInboxMax, queue.Storage{})
						m, seq := queuetest.Message{Body: "m"}.Compose(), uint64(item)
						switch answer {
						case confirms, refuses:
							b.Add(q, item, queue.Publish(m, b, seq))
						case givesReason: // only system queues and streams give reasons, so the test answers
							b.Add(q, item, queue.Publish(m, nil, seq))
							go func() { // ends after a second of the fake clock
								time.Sleep(time.Second)
								b.WithReasons().(queue.RefusalHandler).Refused(seq, queue.TooMany)
							}()
						case silent:
							b.Add(q, item, queue.Publish(m, nil, seq))
							unanswered = append(unanswered, seq)
						}
					}
				}
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				got := b.Run(ctx)
				if timedOut := ctx.Err() != nil; timedOut != (len(unanswered) > 0) {
					t.Errorf("Run has waited for its timeout: %v", timedOut)
				}
				b.Confirmed(unanswered, false) // late answers must not change the results
				if !slices.Equal(got, tt.want) {
					t.Errorf("got %+v, want %+v", got, tt.want)
				}
			})
		})
	}
}
