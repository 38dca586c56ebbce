package container

// A Range is the numbers from From to To, both included.
type Range[N ~uint64] struct{ From, To N }

// Has reports whether n is in r.
func (r Range[N]) Has(n N) bool { return r.From <= n && n <= r.To }

// AppendTo appends r to list. If r directly follows the last range, that range grows instead.
func (r Range[N]) AppendTo(list []Range[N]) []Range[N] {
	if n := len(list); n > 0 && list[n-1].To+1 == r.From {
		list[n-1].To = r.To
		return list
	}
	return append(list, r)
}
