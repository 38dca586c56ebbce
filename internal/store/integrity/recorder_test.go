package integrity

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

var (
	orders = Subject{VHost: "/", Queue: "orders"}
	quiet  = slog.New(slog.DiscardHandler)
)

func TestLines(t *testing.T) {
	for _, tt := range []struct {
		in   Incident
		want string
	}{
		{Incident{Kind: Found, Subject: orders, Messages: 2}, `"damaged message log" queue=orders vhost=/ messages=2`},
		{Incident{Kind: Repaired, File: "1.log"}, `WARN msg="message log repaired" file=1.log`},
		{Incident{Kind: Lost, Subject: orders, Messages: 3, Cause: "unreadable on disk"},
			`ERROR msg="messages lost: unreadable on disk" queue=orders vhost=/ messages=3`},
		{Incident{Kind: Lost, Subject: orders, Messages: 3, Inexact: true},
			`"messages may be lost" queue=orders vhost=/ messages_at_most=3`},
		{Incident{Kind: Lost, File: "1.log"}, `"messages of unknown queues may be lost" file=1.log`},
	} {
		var log strings.Builder
		r := New(slog.New(slog.NewTextHandler(&log, nil)), nil, nil)
		r.Record(tt.in)
		if !strings.HasSuffix(log.String(), tt.want+"\n") {
			t.Errorf("the log says %s, want %s", log.String(), tt.want)
		}
		if loss := tt.in.Kind == Lost; r.Entries()[0].IsLoss() != loss {
			t.Errorf("%s: IsLoss is %v", tt.want, !loss)
		}
	}
}

// A loss is saved as soon as the disk allows it, and stays until it is dismissed.
func TestLossSurvivesRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var file []byte
		failures := 2
		save := func(b []byte) error {
			failures--
			if failures >= 0 {
				return errors.New("disk full")
			}
			file = b
			return nil
		}
		crashed := New(quiet, nil, save)
		crashed.Record(Incident{Kind: Lost, Subject: orders, Messages: 3})
		time.Sleep(time.Minute)
		synctest.Wait()
		r := New(quiet, file, save)
		if all := r.Entries(); len(all) != 1 || all[0].Lost != 3 || r.Totals() != (Totals{Losses: 1}) {
			t.Fatalf("after a crash: %+v, %+v", all, r.Totals())
		}
		r.Dismiss(func(s Subject) bool { return s == orders })
		if err := r.Close(); err != nil {
			t.Fatal(err)
		}
		if all := New(quiet, file, save).Entries(); len(all) != 0 {
			t.Errorf("after the dismissal: %+v", all)
		}
	})
}

// Each reader of a stream comes by the same hole.
func TestOffsetsCountOnce(t *testing.T) {
	r := New(quiet, nil, nil)
	for _, o := range []Range{{20, 29}, {50, 59}, {20, 29}, {25, 29}, {50, 69}} {
		r.Record(Incident{Kind: Lost, Subject: orders, Messages: int64(o.Last - o.First + 1), Offsets: &o})
	}
	if got := r.Totals().Lost; got != 30 {
		t.Errorf("%d messages are lost, want 30", got)
	}
}

func TestEntriesAreBounded(t *testing.T) {
	r := New(quiet, nil, nil)
	r.Record(Incident{Kind: Found, Subject: orders, Messages: 1})
	for i := range entriesMax + 50 {
		r.Record(Incident{Kind: Lost, VHost: "/", Queue: fmt.Sprint(i), Messages: 1})
	}
	all, lost := r.Entries(), int64(0)
	for _, e := range all {
		lost += e.Lost
	}
	if len(all) != entriesMax+1 || lost != entriesMax+50 {
		t.Errorf("%d entries with %d losses", len(all), lost)
	}
}

// The saver pauses between two writes. Sync does not.
func TestSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var file []byte
		r := New(quiet, nil, func(b []byte) error {
			file = b
			return nil
		})
		defer r.Close()
		r.Record(Incident{Kind: Found, Subject: orders, Messages: 2})
		synctest.Wait()
		r.Record(Incident{Kind: Lost, Subject: orders, Messages: 2})
		r.Sync()
		if got := New(quiet, file, nil).Totals().Losses; got != 1 {
			t.Errorf("a crash leaves %d losses on record, want 1", got)
		}
	})
}
