package migrate

import (
	"context"
	"fmt"
	"slices"

	"github.com/warrenmq/warren/internal/definitions/ignored"
)

// sayIgnored names the keys in the old broker's definitions that promise something and have no effect in Warren. Each
// key gets one line, however many entries have it.
func (m *Migration) sayIgnored(old object) {
	var all ignoredKeys
	for i := range sections {
		s := &sections[i]
		for _, e := range entries(old, s.name) {
			if m.wanted(old, s, e) {
				all.add(warningsOf(s.name, e), func() string { return s.describe(e) })
			}
		}
	}
	all.say(m)
}

// sayIgnoredOfConsumers is sayIgnored for the arguments of the old broker's present consumers.
func (m *Migration) sayIgnoredOfConsumers(ctx context.Context) {
	var consumers []struct {
		Arguments any // an empty table may be a list
		Queue     struct{ Name, VHost string }
	}
	if err := m.Old.API.Get(ctx, "/consumers", &consumers); err != nil {
		m.Say("consumers: their arguments are not checked: %v", err)
		return
	}
	var all ignoredKeys
	for _, c := range consumers {
		if m.VHost == "" || m.VHost == c.Queue.VHost {
			args, _ := c.Arguments.(object)
			all.add(ignored.Warnings(ignored.Object{Place: ignored.Consumer, Lookup: ignored.In(args)}), func() string {
				return fmt.Sprintf("a consumer of queue '%s' in vhost '%s'", c.Queue.Name, c.Queue.VHost)
			})
		}
	}
	all.say(m)
}

// warningsOf returns the warnings for an entry of a section.
func warningsOf(section string, e object) []ignored.Warning {
	var o ignored.Object
	keys, _ := e["arguments"].(object)
	switch section {
	case "queues":
		o.Place = ignored.Queue
	case "bindings":
		o.Place = ignored.Binding
	case "exchanges":
		o.Place, o.Type, o.Durable = ignored.Exchange, fmt.Sprint(e["type"]), e["durable"] == true
	case "policies":
		keys, _ = e["definition"].(object)
		o.Place, o.Type = ignored.Policy, fmt.Sprint(e["apply-to"])
	case "parameters":
		if value, ok := e["value"].(object); ok && e["component"] == "operator_policy" {
			return warningsOf("policies", value)
		}
		return ignored.LinkWarnings(e["value"])
	}
	o.Lookup = ignored.In(keys)
	return ignored.Warnings(o)
}

// ignoredKeys counts the objects with each warning, in the order in which the warnings first appear.
type ignoredKeys []ignoredKey

type ignoredKey struct {
	warning ignored.Warning
	first   string // description of the first object
	others  int
}

func (all *ignoredKeys) add(warnings []ignored.Warning, called func() string) {
	for _, w := range warnings {
		at := slices.IndexFunc(*all, func(k ignoredKey) bool { return k.warning == w })
		if at < 0 {
			*all = append(*all, ignoredKey{warning: w, first: called()})
		} else {
			(*all)[at].others++
		}
	}
}

func (all ignoredKeys) say(m *Migration) {
	for _, k := range all {
		if k.others > 0 {
			k.first += fmt.Sprintf(", and %d more", k.others)
		}
		m.Say("%s: warning: %s", k.first, k.warning)
	}
}
