package rest

import (
	"cmp"
	"encoding/json"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// WritePeerObject writes the members of an object in another node's response.
func WritePeerObject(e *view.Encoder, object []byte) {
	if e.Splice(object) {
		return
	}
	if v, err := term.Parse(object); err == nil {
		if m, ok := v.(map[string]any); ok {
			e.Members(m)
		}
	}
}

// wantsAny reports whether one of names is among the requested columns. A nested column, such as name.member, counts
// too.
func wantsAny(columns string, names ...string) bool {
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

// A mergedItem is an object in a list: an object of this node, or JSON from another node.
type mergedItem[T any] struct {
	own    T
	remote []byte // JSON from another node; nil: own
	name   string
}

// WriteMergedList responds with a list of objects that each node has separately, such as connections or channels. The
// other nodes send only as many objects as the page needs.
func WriteMergedList[T any](r *Request, src view.Source[T]) error {
	nodes := r.Peers()
	if len(nodes) == 0 {
		return WriteList(r, src)
	}
	all := view.Source[mergedItem[T]]{Put: func(e *view.Encoder, it mergedItem[T]) {
		if it.remote != nil {
			WritePeerObject(e, it.remote)
		} else {
			src.Put(e, it.own)
		}
	}}
	if src.Name != nil {
		all.Name = func(it mergedItem[T]) string { return it.name }
	}
	for _, it := range src.Items {
		it := mergedItem[T]{own: it}
		if src.Name != nil {
			it.name = src.Name(it.own)
		}
		all.Items = append(all.Items, it)
	}
	q := r.AsPeerRequest()
	if ahead := r.query.Ahead(); ahead != 0 {
		q.Query.Set("page", "1")
		q.Query.Set("page_size", strconv.Itoa(min(max(ahead, 1), math.MaxInt32)))
	}
	if c := q.Query.Get("columns"); c != "" {
		columns := []string{c, "name"}
		for _, parameter := range []string{"sort", "search_in", "has", "lacks"} {
			columns = append(columns, q.Query.Get(parameter))
		}
		q.Query.Set("columns", strings.Join(columns, ","))
	}
	for _, a := range r.Ask(nodes, q) {
		items, filtered, total, err := a.List()
		if err != nil {
			continue
		}
		for _, object := range items {
			var named struct{ Name string }
			if src.Name != nil && json.Unmarshal(object, &named) != nil {
				continue
			}
			all.Items = append(all.Items, mergedItem[T]{remote: object, name: named.Name})
		}
		all.Filtered += filtered
		all.Total += total
	}
	if src.Name != nil { // a fixed order, so that pages do not overlap
		slices.SortStableFunc(all.Items, func(a, b mergedItem[T]) int { return compareNames(a.name, b.name) })
	}
	return WriteList(r, all)
}

// compareNames compares names of connections or channels. The name of a channel ends with a number in parentheses.
func compareNames(a, b string) int {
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

// Sums contains the totals of other nodes' statistics, by object.
type Sums map[string]map[string]any

// Of returns the other nodes' sums for one object, nil if there are none. For a vhost itself, vhost is "".
func (s Sums) Of(vhost, name string) map[string]any { return s[sumKey(vhost, name)] }

func sumKey(vhost, name string) string { return vhost + "\x00" + name }

// PeerSums requests the given columns from the other nodes, and adds up the values for each object. The result is nil
// if the client has requested none of these columns.
func (r *Request) PeerSums(columns ...string) Sums {
	requested, sort := r.URL.Query().Get("columns"), r.URL.Query().Get("sort")
	if !wantsAny(requested, columns...) && (sort == "" || !wantsAny(sort, columns...)) {
		return nil
	}
	out := Sums{}
	for _, a := range r.AskPeers(r.AsPeerRequest().Unfiltered("name,vhost," + strings.Join(columns, ","))) {
		for _, m := range a.Objects() {
			name, _ := m["name"].(string)
			vhost, _ := m["vhost"].(string)
			delete(m, "name")
			delete(m, "vhost")
			if k := sumKey(vhost, name); len(m) > 0 {
				out[k], _ = AddJSON(out[k], m).(map[string]any)
			}
		}
	}
	return out
}

// WriteSummed writes the object that write writes, with the other nodes' sums added to its numbers.
func WriteSummed(e *view.Encoder, sums map[string]any, write func(*view.Encoder)) {
	if len(sums) == 0 {
		write(e)
		return
	}
	own := view.NewEncoder()
	own.Object("")
	write(own)
	own.End()
	v, _ := term.Parse(own.Bytes()) // always valid
	if m, ok := AddJSON(v, sums).(map[string]any); ok {
		e.Members(m)
	}
}

// AddJSON returns the sum of two values from JSON, member by member. AddJSON may modify a. For values other than
// numbers the result is the value in a.
func AddJSON(a, b any) any {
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
				x[k] = AddJSON(x[k], v)
			}
		}
	case []any: // samples, newest first
		y, _ := b.([]any)
		for i := range min(len(x), len(y)) {
			x[i] = AddJSON(x[i], y[i])
		}
	}
	return a
}
