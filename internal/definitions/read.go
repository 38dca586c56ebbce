package definitions

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// In returns a copy of d, the definitions of a single vhost, in which all entries belong to the given vhost.
func (d *Document) In(vhost string) *Document {
	out := &Document{
		RabbitVersion: d.RabbitVersion,
		Parameters:    slices.Clone(d.Parameters),
		Policies:      slices.Clone(d.Policies),
		Queues:        slices.Clone(d.Queues),
		Exchanges:     slices.Clone(d.Exchanges),
		Bindings:      slices.Clone(d.Bindings),
		Skipped:       d.Skipped,
	}
	for i := range out.Parameters {
		out.Parameters[i].VHost = vhost
	}
	for i := range out.Policies {
		out.Policies[i].VHost = vhost
	}
	for i := range out.Queues {
		out.Queues[i].VHost = vhost
	}
	for i := range out.Exchanges {
		out.Exchanges[i].VHost = vhost
	}
	for i := range out.Bindings {
		out.Bindings[i].VHost = vhost
	}
	return out
}

// Complete sets the sections that every document must have, if they are nil, and returns d.
func (d *Document) Complete() *Document {
	complete(&d.Parameters)
	complete(&d.Policies)
	complete(&d.Queues)
	complete(&d.Exchanges)
	complete(&d.Bindings)
	return d
}

func complete[T any](list *[]T) {
	if *list == nil {
		*list = []T{}
	}
}

// Hashing returns the algorithm of u's password hash: the algorithm that u specifies, or else the default of the
// document's version.
func (d *Document) Hashing(u *User) string {
	if u.HashingAlgorithm != "" || d.RabbitVersion == "" {
		return u.HashingAlgorithm
	}
	major, rest, _ := strings.Cut(d.RabbitVersion, ".")
	minor, _, _ := strings.Cut(rest, ".")
	m, err := strconv.Atoi(major)
	n, err2 := strconv.Atoi(minor)
	if err == nil && err2 == nil && (m < 3 || m == 3 && n < 6) {
		return "rabbit_password_hashing_md5"
	}
	return ""
}

// Fill sets the fields of m for which v has values, at its top level or in its metadata, and leaves the others.
func (v *VHost) Fill(m *Metadata) {
	below := cmp.Or(v.Metadata, new(VHostMeta))
	m.Description = *cmp.Or(v.Description, below.Description, &m.Description)
	m.Tracing = *cmp.Or(v.Tracing, below.Tracing, &m.Tracing)
	m.Protected = *cmp.Or(v.Protected, below.Protected, &m.Protected)
	for _, w := range []Words{below.Tags, v.Tags} {
		if w != nil {
			m.Tags = w
		}
	}
	for _, t := range []string{below.DefaultQueueType, v.DefaultQueueType} {
		if t != "" && t != "undefined" { // 3.10 writes undefined for an absent type
			m.DefaultQueueType = t
		}
	}
}

// TypedArguments returns q's arguments, including the type, which newer versions write next to them.
func (q *Queue) TypedArguments() map[string]any {
	if _, ok := q.Arguments["x-queue-type"]; ok || q.Type == "" || q.Type == "classic" {
		return q.Arguments
	}
	args := maps.Clone(q.Arguments)
	if args == nil {
		args = make(Object)
	}
	args["x-queue-type"] = q.Type
	return args
}
