package oauth

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/config"
)

// rights are the permissions and tags that a token's scopes give. They implement auth.Rights.
type rights struct {
	prefix  string
	scopes  []scope
	tags    []string
	ignored string // words in the token that give nothing, for explanations
}

// A scope is OPERATION:VHOST/NAME or OPERATION:VHOST/NAME/KEY.
type scope struct {
	op               auth.Operation
	vhost, name, key glob
	hasKey           bool
	text             string // with the prefix
	allows           auth.Verdict
}

var operations = map[string]auth.Operation{"configure": auth.Configure, "write": auth.Write, "read": auth.Read}

func newRights(s *config.ResourceServer, token claims) *rights {
	r := &rights{prefix: s.ScopePrefix}
	own, ignored := token.scopes(s)
	slices.Sort(own)
	for _, text := range slices.Compact(own) {
		if tag, ok := strings.CutPrefix(text, "tag:"); ok && tag != "" {
			r.tags = append(r.tags, tag)
		} else if one, ok := parseScope(text, token); ok {
			one.text = r.prefix + text
			one.allows = auth.Allow("the token has the scope %s", one.text)
			r.scopes = append(r.scopes, one)
		} else {
			ignored = append(ignored, r.prefix+text)
		}
	}
	if ignored != nil {
		r.ignored = "; these mean nothing here: " + quoted(strings.Join(ignored, " "))
	}
	return r
}

func parseScope(text string, token claims) (s scope, ok bool) {
	op, target, _ := strings.Cut(text, ":")
	parts := strings.Split(target, "/")
	s.op, ok = operations[op]
	if !ok || len(parts) < 2 || len(parts) > 3 {
		return s, false
	}
	var okName bool
	s.vhost, ok = parseGlob(parts[0], nil)
	s.name, okName = parseGlob(parts[1], nil)
	s.hasKey = len(parts) == 3
	if s.hasKey && ok {
		s.key, ok = parseGlob(parts[2], token)
	}
	return s, ok && okName
}

// allKeys reports whether each scope that allows an exchange allows all its keys.
func (r *rights) allKeys() bool {
	return !slices.ContainsFunc(r.scopes, func(s scope) bool {
		return s.op != auth.Configure && !slices.Equal(s.key, glob{anyText})
	})
}

// Check implements auth.Rights. It allocates nothing if the answer is yes.
func (r *rights) Check(_ context.Context, q auth.Question) auth.Verdict {
	for i := range r.scopes {
		s := &r.scopes[i]
		if s.vhost.match(q.Vhost, "") && (q.Kind == auth.Vhost || s.op == q.Op && s.name.match(q.Name, "") &&
			(q.Kind != auth.Topic || s.hasKey && s.key.match(q.Key, q.Vhost))) {
			return s.allows
		}
	}
	missing := fmt.Sprintf("%s%s:%s/%s", r.prefix, q.Op, escape(q.Vhost), escape(q.Name))
	switch q.Kind {
	case auth.Vhost:
		missing = fmt.Sprintf("%sread:%s/*", r.prefix, escape(q.Vhost))
	case auth.Topic:
		missing += "/" + escape(q.Key)
	}
	return auth.Deny("the token lacks a scope such as %s; it has %s", missing, r.summary())
}

// summary lists the first scopes.
func (r *rights) summary() string {
	const most = 20
	var all []string
	for _, s := range r.scopes {
		all = append(all, s.text)
	}
	for _, tag := range r.tags {
		all = append(all, r.prefix+"tag:"+tag)
	}
	switch {
	case all == nil:
		return fmt.Sprintf("no scope that begins with '%s'%s", r.prefix, r.ignored)
	case len(all) > most:
		all = append(all[:most], fmt.Sprintf("and %d more", len(all)-most))
	}
	return strings.Join(all, " ") + r.ignored
}
