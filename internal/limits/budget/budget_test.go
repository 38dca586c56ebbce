package budget

import (
	"log/slog"
	"strings"
	"testing"
)

const mib = 1 << 20

// fill charges a with all its room, and returns its size in MiB.
func fill(a *Account) int64 {
	for r := (Reservation{Account: a}); r.Grow(1 << 10); {
	}
	return a.Used() / mib
}

func TestEachTenantLeavesRoomForTheNext(t *testing.T) {
	p := NewPool("test", slog.New(slog.DiscardHandler))
	p.SetLimit(256 * mib)
	var all []*Account
	for i, want := range []int64{192, 48, 12, 3, 1, 1} {
		a := p.NewAccount("user", "u")
		all = append(all, a)
		if got := fill(a); got != want {
			t.Errorf("tenant %d got %d MiB, want %d", i+1, got, want)
		}
	}
	if all[0].Room() >= 0 || all[0].Overdrawn() {
		t.Error("later tenants must take the first tenant's room, and must not overdraw its account")
	}
	all[0].Add(20 * mib)
	if !all[0].Overdrawn() {
		t.Error("an account with 212 of 256 MiB is not overdrawn")
	}
}

func TestFrozenPoolHasOnlyItsReserve(t *testing.T) {
	p := NewPool("test", slog.New(slog.DiscardHandler))
	p.SetLimit(256 * mib)
	a := p.NewAccount("user", "u")
	a.Add(10 * mib)
	for range 2 { // a second alarm brings no second reserve
		p.Freeze(true)
		if got := fill(a); got != 26 {
			t.Errorf("%d MiB during an alarm, want 26", got)
		}
	}
	p.Freeze(false)
	if got := fill(a); got != 192 {
		t.Errorf("%d MiB after the alarm, want 192", got)
	}
}

func TestReportLogsOnceAndCountsAll(t *testing.T) {
	var log strings.Builder
	p := NewPool("test", slog.New(slog.NewTextHandler(&log, nil)))
	a := p.NewAccount("vhost", "shop")
	for range 3 {
		a.Report("declarations are refused")
	}
	want := Usage{Name: "test", Setting: "warren.budget.test", Reached: 3}
	if n := strings.Count(log.String(), "vhost=shop"); n != 1 || p.Usage() != want {
		t.Errorf("%d lines, %+v", n, p.Usage())
	}
}
