package migrate

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"

	"github.com/warrenmq/warren/internal/mgmt/client"
)

// A section is one of the lists in a definitions file. Its entries are named as in Warren's errors about them.
type section struct {
	name    string
	call    string
	members []string // members that form the name
}

var sections = []section{
	{"users", "user '%s'", []string{"name"}},
	{"vhosts", "vhost '%s'", []string{"name"}},
	{"permissions", "permission of user '%s' in vhost '%s'", []string{"user", "vhost"}},
	{"topic_permissions", "topic permission of user '%s' for exchange '%s' in vhost '%s'",
		[]string{"user", "exchange", "vhost"}},
	{"parameters", "parameter '%s' of component '%s' in vhost '%s'", []string{"name", "component", "vhost"}},
	{"global_parameters", "global parameter '%s'", []string{"name"}},
	{"policies", "policy '%s' in vhost '%s'", []string{"name", "vhost"}},
	{"exchanges", "exchange '%s' in vhost '%s'", []string{"name", "vhost"}},
	{"queues", "queue '%s' in vhost '%s'", []string{"name", "vhost"}},
	{"bindings", "binding from exchange '%s' to %s '%s' in vhost '%s'",
		[]string{"source", "destination_type", "destination", "vhost"}},
}

func (s *section) describe(e object) string {
	args := make([]any, len(s.members))
	for i, name := range s.members {
		args[i] = e[name]
	}
	return fmt.Sprintf(s.call, args...)
}

// key returns a string that identifies an entry. Several bindings may have the same name but different keys.
func (s *section) key(e object) string {
	if s.name != "bindings" {
		return s.describe(e)
	}
	b, _ := json.Marshal([]any{s.describe(e), e["routing_key"], e["arguments"]})
	return string(b)
}

// define creates the definitions that only the old broker has. With try, define only reports these definitions.
// Existing definitions are not changed, so that another run does not undo later changes.
func (m *Migration) define(ctx context.Context, try bool) error {
	old, err := document(ctx, m.Old)
	if err != nil {
		return err
	}
	there, err := document(ctx, m.New)
	if err != nil {
		return err
	}
	own, err := m.exclusive(ctx)
	if err != nil {
		return err
	}
	if err := m.translateSessions(ctx, old); err != nil {
		return err
	}
	m.sayIgnored(old)
	if try {
		m.sayIgnoredOfConsumers(ctx)
	}
	doc := object{"rabbit_version": old["rabbit_version"]}
	for i := range sections {
		s := &sections[i]
		have := make(map[string]object)
		for _, e := range entries(there, s.name) {
			have[s.key(e)] = e
			aliases, _ := e["aliases"].([]any) // a queue may have been renamed since an earlier run
			for _, alias := range aliases {
				have[s.key(object{"name": alias, "vhost": e["vhost"]})] = e
			}
		}
		take := []object{}
		for _, e := range entries(old, s.name) {
			isOwn := func(name string) bool { return own[queueID{fmt.Sprint(e["vhost"]), fmt.Sprint(e[name])}] }
			if !m.wanted(old, s, e) || s.name == "queues" && isOwn("name") ||
				s.name == "bindings" && e["destination_type"] == "queue" && isOwn("destination") {
				continue
			}
			if is, ok := have[s.key(e)]; ok {
				if s.name != "bindings" && !covers(is, e) { // the key of a binding has all its members
					m.Say("%s: is there already, with other settings, which stay as they are", s.describe(e))
				}
				continue
			}
			if why := m.refuse(s, e); why != "" {
				m.Say("%s: not taken: %s", s.describe(e), why)
				continue
			}
			take = append(take, e)
		}
		doc[s.name] = take
	}
	if err := m.dropRefused(ctx, doc); err != nil {
		return err
	}
	var counts []string
	for _, s := range sections {
		if n := len(doc[s.name].([]object)); n > 0 {
			counts = append(counts, fmt.Sprintf("%s %d", strings.ReplaceAll(s.name, "_", " "), n))
		}
	}
	if counts == nil {
		m.Say("definitions: all are there")
		return nil
	}
	if try {
		m.Say("definitions to create: %s", strings.Join(counts, ", "))
		return nil
	}
	if err := m.New.API.Post(ctx, "/definitions?strict=true", doc, nil); err != nil {
		return err
	}
	m.Say("definitions created: %s", strings.Join(counts, ", "))
	return nil
}

func document(ctx context.Context, b *Broker) (doc object, err error) {
	err = b.API.Get(ctx, "/definitions", &doc)
	if err != nil {
		err = fmt.Errorf("%s: %w", b.Name, err)
	}
	return doc, err
}

func entries(doc object, section string) (out []object) {
	list, _ := doc[section].([]any)
	for _, e := range list {
		if e, ok := e.(object); ok {
			out = append(out, e)
		}
	}
	return out
}

// exclusive returns the old broker's exclusive queues. The exported definitions may contain them, or bindings to them.
func (m *Migration) exclusive(ctx context.Context) (map[queueID]bool, error) {
	every := *m
	every.Queues = nil
	all, err := every.queues(ctx, m.Old)
	out := make(map[queueID]bool)
	for _, q := range all {
		if q.Exclusive {
			out[q.queueID] = true
		}
	}
	return out, err
}

// wanted reports whether an entry is to be migrated. If only one vhost is migrated, its users are included.
func (m *Migration) wanted(old object, s *section, e object) bool {
	if e["name"] == tempUser || e["user"] == tempUser ||
		s.name == "exchanges" && e["name"] == tempExchange || s.name == "bindings" && e["source"] == tempExchange {
		return false // left by a run that was killed
	}
	if s.name == "queues" && isWillQueue(fmt.Sprint(e["name"]), e["arguments"]) {
		return false
	}
	if s.name == "global_parameters" {
		name, _ := e["name"].(string)
		return m.VHost == "" && name != directions && name != offsets && !strings.HasPrefix(name, "internal")
	}
	if m.VHost == "" {
		return true
	}
	switch s.name {
	case "users":
		return slices.ContainsFunc(entries(old, "permissions"), func(p object) bool {
			return p["user"] == e["name"] && p["vhost"] == m.VHost
		})
	case "vhosts":
		return e["name"] == m.VHost
	}
	return e["vhost"] == m.VHost
}

// covers reports whether is contains all members of e with the same values. is may have further members.
func covers(is, e object) bool {
	for name, v := range e {
		if !reflect.DeepEqual(is[name], v) {
			return false
		}
	}
	return true
}

// refuse returns a reason not to migrate an entry, even though Warren would accept it.
func (m *Migration) refuse(s *section, e object) string {
	switch component, _ := e["component"].(string); {
	case s.name != "parameters" || m.Links:
	case component == "shovel":
		return "it would move messages at both brokers; --links takes it, when the old one has ended"
	case strings.HasPrefix(component, "federation"):
		return "links would begin at once; --links takes it, when the old broker has ended"
	}
	if d, _ := e["definition"].(object); s.name == "policies" && d["ha-mode"] == "nodes" {
		return "it names nodes of the old cluster; set it anew with ha-mode exactly, or with Warren's nodes"
	}
	return ""
}

// dropRefused removes the entries that Warren refuses from doc, and reports the reasons.
func (m *Migration) dropRefused(ctx context.Context, doc object) error {
	for {
		err := m.New.API.Post(ctx, "/definitions?dry_run=true&strict=true", doc, nil)
		if err == nil || client.Refused(err) != http.StatusBadRequest {
			return err
		}
		if !m.drop(doc, err.Error()) {
			return err
		}
	}
}

// drop removes the entry that a refusal names from doc. If the entry is an exchange or a queue, its bindings are
// removed too.
func (m *Migration) drop(doc object, refusal string) bool {
	for i := range sections {
		s := &sections[i]
		list := doc[s.name].([]object)
		at := slices.IndexFunc(list, func(e object) bool { return strings.HasPrefix(refusal, s.describe(e)+": ") })
		if at < 0 {
			continue
		}
		e := list[at]
		m.Say("%s: not taken: %s", s.describe(e), strings.TrimPrefix(refusal, s.describe(e)+": "))
		doc[s.name] = slices.DeleteFunc(list, func(o object) bool { return s.describe(o) == s.describe(e) })
		kind := strings.TrimSuffix(s.name, "s")
		if kind == "queue" || kind == "exchange" {
			doc["bindings"] = slices.DeleteFunc(doc["bindings"].([]object), func(b object) bool {
				isDestination := b["destination_type"] == kind && b["destination"] == e["name"]
				isSource := kind == "exchange" && b["source"] == e["name"]
				return b["vhost"] == e["vhost"] && (isDestination || isSource)
			})
		}
		return true
	}
	return false
}
