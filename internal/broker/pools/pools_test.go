package pools

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/broker/alarm"
	"github.com/warrenmq/warren/internal/limits/budget"
)

const mib = 1 << 20

var defaults = Shares{Definitions: 0.2, Connections: 0.25, Buffers: 0.15, Messages: 0.3, Timers: 0.1, Tracking: 0.25,
	Transactions: 0.25, Retained: 0.25, CacheBytes: 64 * mib}

func newPools(watermark int64, s Shares, log slog.Handler) *Pools {
	p := new(Pools)
	p.Init(slog.New(log), nil)
	p.SetShares(s)
	p.Follow(alarm.Resources{MemoryLimit: watermark})
	return p
}

// A tenant has the accounts of a vhost and its user.
type tenant struct {
	VHost
	connections, output *budget.Account
	all                 []*budget.Account
}

func newTenant(t *testing.T, p *Pools, name string) tenant {
	v := p.NewVHost(name)
	r, buffers, err := p.ReserveConnection(name, 0)
	if err != nil {
		t.Fatal(err)
	}
	return tenant{v, r.Account, buffers.Output, []*budget.Account{v.Definitions, v.Messages, v.Timers, v.Tracking,
		v.Transactions, v.Retained, v.Caches, r.Account, buffers.Input, buffers.Output}}
}

// fill lets the accounts grow and shrink at random, and then takes all their room in a random order.
func fill(r *rand.Rand, accounts []*budget.Account) {
	for range r.IntN(100) {
		a := accounts[r.IntN(len(accounts))]
		if r.IntN(4) == 0 {
			a.Add(-r.Int64N(a.Used() + 1))
		} else {
			a.Add(r.Int64N(max(a.Room(), 0) + 1))
		}
	}
	for _, i := range r.Perm(len(accounts)) {
		accounts[i].Add(max(accounts[i].Room(), 0))
	}
}

func usage(p *Pools, name string) budget.Usage {
	all := p.Usage()
	return all[slices.IndexFunc(all, func(u budget.Usage) bool { return u.Name == name })]
}

// eachSeed calls f with a new node for many seeds. Half of the nodes have the default budgets.
func eachSeed(t *testing.T, f func(r *rand.Rand, p *Pools) error) {
	for seed := range uint64(2000) {
		r, s := rand.New(rand.NewPCG(seed, 0)), defaults
		if seed%2 == 1 {
			for _, share := range []*float64{&s.Definitions, &s.Connections, &s.Buffers, &s.Messages, &s.Timers,
				&s.Tracking, &s.Transactions, &s.Retained} {
				*share = 0.1 + 0.9*r.Float64()
			}
		}
		p := newPools(128*mib<<r.IntN(10), s, slog.DiscardHandler)
		if err := f(r, p); err != nil {
			t.Fatalf("seed %d: %v\n%+v", seed, err, p.Usage())
		}
	}
}

func TestOneTenantLeavesRoomForOthers(t *testing.T) {
	eachSeed(t, func(r *rand.Rand, p *Pools) error {
		greedy, other := newTenant(t, p, "greedy"), newTenant(t, p, "other")
		fill(r, slices.Concat(greedy.all, []*budget.Account{p.Preauth, p.Held}))
		for i, a := range other.all {
			// Input and output may have left a sixteenth of their budget. The caches stop growing with the watermark.
			if room := a.Room(); room < min(p.Watermark()/256, 16*mib) {
				return fmt.Errorf("account %d of another tenant has room for %d bytes", i, room)
			}
		}
		for i, a := range greedy.all {
			if a.Overdrawn() {
				return fmt.Errorf("account %d is overdrawn within its room", i)
			}
		}
		reserves := usage(p, "tenants").Limit/16 + int64(len(greedy.all))*budget.Minimum // see NewEssentialPool
		if used := usage(p, "tenants").Used; used > p.Watermark()/3*2+reserves {
			return fmt.Errorf("the tenant has %d bytes", used)
		}
		return nil
	})
}

// Messages and output may grow without room, until their accounts are overdrawn.
func TestChargesStayBelowTheWatermark(t *testing.T) {
	eachSeed(t, func(r *rand.Rand, p *Pools) error {
		greedy := newTenant(t, p, "greedy")
		all := slices.Concat(greedy.all, []*budget.Account{p.Preauth, p.Held})
		for range 3 {
			fill(r, all)
			for _, a := range []*budget.Account{greedy.Messages, greedy.output} {
				for r.IntN(1000) > 0 && !a.Overdrawn() {
					a.Add(p.Watermark() / 1024)
				}
			}
			if total := usage(p, "total"); total.Used >= total.Limit {
				return fmt.Errorf("%d bytes are charged", total.Used)
			}
		}
		for _, a := range all {
			a.Add(-a.Used())
		}
		if slices.ContainsFunc(p.Usage(), func(u budget.Usage) bool { return u.Used != 0 }) {
			return fmt.Errorf("charges are left")
		}
		return nil
	})
}

// To free its memory a tenant has to connect, declare and take deliveries, whatever else it has filled.
func TestFullTenantCanConsume(t *testing.T) {
	eachSeed(t, func(r *rand.Rand, p *Pools) error {
		greedy := newTenant(t, p, "greedy")
		needed := []*budget.Account{greedy.connections, greedy.output, greedy.Definitions}
		if p.shares == defaults && p.Watermark() >= 256*mib { // otherwise only budget.Minimum is certain
			greedy.connections.Add(p.Watermark() / 32)
		}
		fill(r, slices.DeleteFunc(greedy.all, func(a *budget.Account) bool { return slices.Contains(needed, a) }))
		_, _, err := p.ReserveConnection("greedy", mib/2)
		if err == nil && (greedy.output.Room() < mib || greedy.Definitions.Room() < mib) {
			err = fmt.Errorf("room: %d of output, %d of definitions", greedy.output.Room(), greedy.Definitions.Room())
		}
		return err
	})
}

func TestSettingsBoundASingleTenant(t *testing.T) {
	for share, want := range map[float64]int64{0.1: 307, 0.4: 1228, 1: 1519} {
		p := newPools(4096*mib, Shares{Retained: share}, slog.DiscardHandler)
		if got := p.NewVHost("/").Retained.Room() / mib; got != want {
			t.Errorf("a budget of %v has room for %d MiB, want %d", share, got, want)
		}
	}
	if got := newPools(4096*mib, Shares{}, slog.DiscardHandler).NewVHost("/").Retained.Room(); got < 1<<50 {
		t.Errorf("a budget that is switched off has room for %d bytes", got)
	}
}

func TestReportNamesTheLimitThatIsReached(t *testing.T) {
	var log strings.Builder
	p := newPools(4096*mib, defaults, slog.NewTextHandler(&log, nil))
	v := p.NewVHost("/")
	for _, step := range []struct {
		a    *budget.Account
		want string
	}{
		{v.Retained, "warren.budget.retained"}, {v.Tracking, "warren.budget.tracking"},
		{v.Transactions, "vm_memory_high_watermark"},
	} {
		log.Reset()
		step.a.Add(step.a.Room())
		step.a.Report("refused")
		if !strings.Contains(log.String(), "setting="+step.want) {
			t.Errorf("got %s, want the setting %s", &log, step.want)
		}
	}
	if n := usage(p, "tenants").Reached; n != 1 {
		t.Errorf("the tenants' branch was reached %d times", n)
	}
}
