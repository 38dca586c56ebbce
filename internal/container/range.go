package container

// A Range is the numbers from From to To, both included.
type Range[N ~uint64] struct{ From, To N }

// Has reports whether n is in r.
func (r Range[N]) Has(n N) bool { return r.From <= n && n <= r.To }
