package fair

import (
	"context"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
)

// A word is a turn: its vhost, its user and its cost. All turns join in their order while the only place is taken.
func TestOrder(t *testing.T) {
	for _, tt := range []struct{ name, joined, want string }{
		{"a user's turns keep their order", "aa3 aa1 aa2", "aa3 aa1 aa2"},
		{"vhosts alternate", "aa1 aa1 aa1 ba1 ba1", "aa1 ba1 aa1 ba1 aa1"},
		{"users alternate", "aa1 aa1 aa1 ab1 ab1", "aa1 ab1 aa1 ab1 aa1"},
		{"more users give a vhost no more turns", "aa1 ab1 ac1 ba1 ba1", "aa1 ba1 ab1 ba1 ac1"},
		{"a costly turn counts for many", "aa7 aa7 ba1 ba1 ba1", "aa7 ba1 ba1 ba1 aa7"},
		{"also among users", "aa7 aa7 ab1 ab1 ab1", "aa7 ab1 ab1 ab1 aa7"},
	} {
		var q Queue
		first, words := q.Join(Tenant{}, Limits{Node: 1}), strings.Fields(tt.joined)
		turns := map[int]Turn{}
		for i, w := range words {
			turns[i] = q.Join(Tenant{w[:1], w[1:2]}, Limits{Node: 1})
		}
		first.Done(0)
		var got []string
		for range words {
			for i, turn := range turns {
				if turn.begun() {
					got = append(got, words[i])
					turn.Done(int(words[i][2] - '0'))
					delete(turns, i)
					break
				}
			}
		}
		if got := strings.Join(got, " "); got != tt.want {
			t.Errorf("%s: got %s, want %s", tt.name, got, tt.want)
		}
	}
}

// A tenant with one connection is idle between its turns, and must not lose its debt then.
func TestDebtOutlastsAnIdleMoment(t *testing.T) {
	var q Queue
	join := func(vhost string) Turn { return q.Join(Tenant{VHost: vhost}, Limits{Node: 1}) }
	costly, cheap := join("a"), []Turn{join("b"), join("b"), join("b")}
	costly.Done(100)
	costly = join("a")
	for i, turn := range cheap {
		if !turn.begun() || costly.begun() {
			t.Fatalf("the costly tenant has overtaken turn %d", i)
		}
		turn.Done(1)
	}
}

// Whatever joins and leaves, the limits hold, no turn waits in vain, and nothing stays behind.
func TestLimits(t *testing.T) {
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 0))
		q, l := new(Queue), Limits{r.IntN(5), r.IntN(4), r.IntN(3)}
		var turns []Turn
		var tenants []Tenant
		for step := 0; step < 200 || len(turns) > 0; step++ {
			if step < 200 && (len(turns) == 0 || r.IntN(9) < 5) {
				tenant := Tenant{strconv.Itoa(r.IntN(3)), strconv.Itoa(r.IntN(3))}
				turns, tenants = append(turns, q.Join(tenant, l)), append(tenants, tenant)
			} else {
				i := r.IntN(len(turns))
				turns[i].Done(r.IntN(10))
				turns, tenants = append(turns[:i], turns[i+1:]...), append(tenants[:i], tenants[i+1:]...)
			}
			running := map[any]int{}
			for i, tenant := range tenants {
				if turns[i].begun() {
					running[nil]++
					running[tenant.VHost]++
					running[tenant]++
				}
			}
			for i, tenant := range tenants {
				full := false
				for key, limit := range map[any]int{nil: l.Node, tenant.VHost: l.VHost, tenant: l.User} {
					if limit > 0 && running[key] > limit {
						t.Fatalf("seed %d: %v has %d turns with the limits %v", seed, key, running[key], l)
					}
					full = full || limit > 0 && running[key] == limit
				}
				if !full && !turns[i].begun() {
					t.Fatalf("seed %d: %v waits although there is room", seed, tenant)
				}
			}
		}
		if len(q.classes) > 0 {
			t.Fatalf("seed %d: %d classes are left", seed, len(q.classes))
		}
	}
}

type client bool

func (client) User() string   { return "ann" }
func (c client) HungUp() bool { return bool(c) }

func TestWorkEndsWithItsClient(t *testing.T) {
	var q Queue
	do := func(ctx context.Context) (done bool) {
		err := q.Do(ctx, "/", Limits{User: 1}, func() int {
			done = true
			return 1
		})
		if done != (err == nil) {
			t.Errorf("done: %v, error: %v", done, err)
		}
		return done
	}
	if !do(WithClient(t.Context(), client(false))) || do(WithClient(t.Context(), client(true))) {
		t.Error("exactly the work of the connected client must be done")
	}
	q.Join(Tenant{"/", "ann"}, Limits{User: 1})
	ctx, cancel := context.WithCancel(WithClient(t.Context(), client(false)))
	go cancel() // ends at once
	if do(ctx) {
		t.Error("the work has not waited for the user's turn")
	}
}

func BenchmarkTurn(b *testing.B) {
	var q Queue
	b.ReportAllocs()
	for b.Loop() {
		q.Join(Tenant{"/", "ann"}, Limits{Node: 2}).Done(1)
	}
}
