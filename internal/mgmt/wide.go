package mgmt

import (
	"cmp"
	"encoding/json"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/internal/term"
)

// putObject writes the members of an object in another node's answer.
func putObject(e *view.Encoder, object []byte) {
	if e.Splice(object) {
		return
	}
	if v, err := term.Parse(object); err == nil {
		if m, ok := v.(map[string]any); ok {
			putMembers(e, m)
		}
	}
}

func putMembers(e *view.Encoder, m map[string]any) {
	for _, name := range slices.Sorted(maps.Keys(m)) {
		e.Value(name, m[name])
	}
}

// only reports whether all columns are among names.
func only(columns string, names []string) bool {
	for c := range strings.SplitSeq(columns, ",") {
		c, _, _ = strings.Cut(c, ".")
		if !slices.Contains(names, c) {
			return false
		}
	}
	return true
}

// wants reports whether one of names is among the requested columns. A column below it counts too.
func wants(columns string, names ...string) bool {
	if columns == "" {
		return true
	}
	for c := range strings.SplitSeq(columns, ",") {
		c, _, _ = strings.Cut(c, ".")
		if slices.Contains(names, c) {
			return true
		}
	}
	return false
}

// An entry is an object in a list: this node's own, or one from another node.
type entry[T any] struct {
	own  T
	far  []byte // JSON from another node; nil: own
	name string
}

// merged answers with a list of objects that each node has separately, such as connections or channels. The other nodes
// send only as many as the page needs.
func merged[T any](r *request, src view.Source[T]) error {
	nodes := r.peers()
	if len(nodes) == 0 {
		return list(r, src)
	}
	all := view.Source[entry[T]]{Put: func(e *view.Encoder, it entry[T]) {
		if it.far != nil {
			putObject(e, it.far)
		} else {
			src.Put(e, it.own)
		}
	}}
	if src.Name != nil {
		all.Name = func(it entry[T]) string { return it.name }
	}
	for _, it := range src.Items {
		it := entry[T]{own: it}
		if src.Name != nil {
			it.name = src.Name(it.own)
		}
		all.Items = append(all.Items, it)
	}
	q := r.same()
	if ahead := r.query.Ahead(); ahead != 0 {
		q.query.Set("page", "1")
		q.query.Set("page_size", strconv.Itoa(min(max(ahead, 1), math.MaxInt32)))
	}
	if c := q.query.Get("columns"); c != "" {
		columns := []string{c, "name", q.query.Get("sort"), q.query.Get("has"), q.query.Get("lacks")}
		q.query.Set("columns", strings.Join(columns, ","))
	}
	for _, a := range r.ask(nodes, q) {
		items, filtered, total, err := a.list()
		if err != nil {
			continue
		}
		for _, object := range items {
			var named struct{ Name string }
			if src.Name != nil && json.Unmarshal(object, &named) != nil {
				continue
			}
			all.Items = append(all.Items, entry[T]{far: object, name: named.Name})
		}
		all.Filtered += filtered
		all.Total += total
	}
	if src.Name != nil { // a fixed order, so that pages do not overlap
		slices.SortStableFunc(all.Items, func(a, b entry[T]) int { return byName(a.name, b.name) })
	}
	return list(r, all)
}

// byName compares names of connections or channels. The latter end with a number in parentheses.
func byName(a, b string) int {
	cut := func(s string) (connection, channel string) {
		if i := strings.LastIndex(s, " ("); i >= 0 {
			return s[:i], s[i:]
		}
		return s, ""
	}
	connA, chA := cut(a)
	connB, chB := cut(b)
	return cmp.Or(cmp.Compare(connA, connB), cmp.Compare(len(chA), len(chB)), cmp.Compare(chA, chB))
}

// sums contains the totals of other nodes' numbers, by object.
type sums map[string]map[string]any

func key(vhost, name string) string { return vhost + "\x00" + name }

// sums requests the given columns from the other nodes, and adds them up for each object. It returns nil if the client
// has requested none of these columns.
func (r *request) sums(columns ...string) sums {
	query := r.URL.Query()
	if !wants(query.Get("columns"), columns...) && (query.Get("sort") == "" || !wants(query.Get("sort"), columns...)) {
		return nil
	}
	out := sums{}
	for _, a := range r.ask(r.peers(), r.same().whole("name,vhost,"+strings.Join(columns, ","))) {
		for _, m := range a.objects() {
			name, _ := m["name"].(string)
			vhost, _ := m["vhost"].(string)
			delete(m, "name")
			delete(m, "vhost")
			if k := key(vhost, name); len(m) > 0 {
				out[k], _ = add(out[k], m).(map[string]any)
			}
		}
	}
	return out
}

// putSummed writes the object that put writes, with more added to its numbers.
func putSummed(e *view.Encoder, more map[string]any, put func(*view.Encoder)) {
	if len(more) == 0 {
		put(e)
		return
	}
	own := view.NewEncoder()
	own.Object("")
	put(own)
	own.End()
	v, _ := term.Parse(own.Bytes()) // always valid
	if m, ok := add(v, more).(map[string]any); ok {
		putMembers(e, m)
	}
}

// add returns the sum of two values from JSON, member by member. It may modify a. For values other than numbers it
// returns that of a.
func add(a, b any) any {
	switch x := a.(type) {
	case nil:
		return b
	case int64:
		switch y := b.(type) {
		case int64:
			return x + y
		case float64:
			return float64(x) + y
		}
	case float64:
		switch y := b.(type) {
		case int64:
			return x + float64(y)
		case float64:
			return x + y
		}
	case map[string]any:
		if x == nil {
			return b
		}
		y, _ := b.(map[string]any)
		for k, v := range y {
			if _, has := x[k]; !has || k != "timestamp" {
				x[k] = add(x[k], v)
			}
		}
	case []any: // samples, newest first
		y, _ := b.([]any)
		for i := range min(len(x), len(y)) {
			x[i] = add(x[i], y[i])
		}
	}
	return a
}
