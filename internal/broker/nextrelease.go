package broker

import (
	"slices"

	"github.com/warrenmq/warren/internal/cluster/versions"
)

// AddTestFeature makes the program play the next release, for internal/test/upgrade. It adds a cluster version, in
// which a queue with the argument x-test-feature is created by a new kind of change. Any other program stops at that
// change. Only a warren with the build tag nextrelease calls AddTestFeature, before main. The tag is not in this
// package, because all packages above it would have to be compiled twice.
func AddTestFeature() {
	feature := versions.Add(versions.Newest()+1, "the queue argument x-test-feature")
	queueFeatures["x-test-feature"] = feature
	hasArgument := func(o change) bool {
		q, ok := o.(*newQueue)
		if ok {
			_, ok = q.cfg.Args.Lookup("x-test-feature")
		}
		return ok
	}
	i := slices.IndexFunc(changeKinds, func(k changeKind) bool { return k.is(new(newQueue)) })
	usual := changeKinds[i]
	changeKinds[i].is = func(o change) bool { return usual.is(o) && !hasArgument(o) }
	changeKinds = append(changeKinds, changeKind{make: usual.make, is: hasArgument}.needs(feature))
}
