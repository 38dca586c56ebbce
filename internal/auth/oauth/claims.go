package oauth

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/definitions/term"
)

// claims is a token's payload.
type claims map[string]any

// userName returns the first of the preferred claims, sub and client_id that is a string.
func (c claims) userName(preferred []string) string {
	for _, claim := range slices.Concat(preferred, []string{"sub", "client_id"}) {
		if name, _ := c[claim].(string); name != "" {
			return name
		}
	}
	return "unknown" // as in RabbitMQ
}

// time returns a claim that counts seconds since 1970; zero if the token lacks it.
func (c claims) time(claim string) (time.Time, error) {
	v, has := c[claim]
	if !has {
		return time.Time{}, nil
	}
	seconds, ok := v.(float64)
	if !ok {
		return time.Time{}, fmt.Errorf("the token's %s is not a number", claim)
	}
	const latest = 253402300799 // the end of the year 9999
	return time.Unix(int64(min(max(seconds, 0), latest)), 0), nil
}

// words returns the words of a string, or the strings in a list.
func words(v any) (out []string) {
	if text, ok := v.(string); ok {
		return strings.Fields(text)
	}
	return term.Strings(v)
}

// follow returns the values at a path below v, whose steps are separated by dots. A name may contain dots itself, as
// those of Auth0's claims do. A path leads through each item of a list.
func follow(v any, path string) (out []any) {
	for _, item := range term.Items(v) {
		object, _ := item.(map[string]any)
		if found, ok := object[path]; ok {
			out = append(out, found)
			continue
		}
		for at := range len(path) {
			if next, ok := object[path[:at]]; ok && path[at] == '.' {
				out = append(out, follow(next, path[at+1:])...)
			}
		}
	}
	return out
}

// scopes returns the token's scopes for a resource server, without their prefix, and the words that are no such scopes.
func (c claims) scopes(s *config.ResourceServer) (own, others []string) {
	all := words(c["scope"])
	for _, v := range follow(map[string]any(c), "authorization.permissions.scopes") { // Keycloak's
		all = append(all, words(v)...)
	}
	for _, path := range s.ScopeClaims {
		for _, v := range follow(map[string]any(c), path) {
			if byServer, ok := v.(map[string]any); ok {
				own = append(own, words(byServer[s.ID])...)
			} else {
				all = append(all, words(v)...)
			}
		}
	}
	for _, word := range slices.Concat(all, own) {
		all = append(all, s.Aliases[word]...)
	}
	for _, word := range all {
		if scope, ok := strings.CutPrefix(word, s.ScopePrefix); ok {
			own = append(own, scope)
		} else if s.Aliases[word] == nil {
			others = append(others, word)
		}
	}
	return append(own, c.details(s)...), others
}

// details returns the scopes that the claim authorization_details stands for. RFC 9396.
func (c claims) details(s *config.ResourceServer) (scopes []string) {
	for _, item := range term.Items(c["authorization_details"]) {
		detail, _ := item.(map[string]any)
		if s.Type == "" || detail["type"] != s.Type {
			continue
		}
		for _, location := range term.Strings(detail["locations"]) {
			target, ok := parseLocation(location, s.ID)
			if !ok {
				continue
			}
			for _, action := range term.Strings(detail["actions"]) {
				switch tag := strings.TrimPrefix(action, "tag:"); tag {
				case "configure", "write", "read":
					scopes = append(scopes, tag+":"+target)
				case "administrator", "monitoring", "policymaker", "management":
					scopes = append(scopes, "tag:"+tag)
				}
			}
		}
	}
	return scopes
}

// parseLocation converts cluster:C/vhost:V/queue:N/routing-key:K to V/N/K. ok is false unless C fits the resource
// server.
func parseLocation(location, server string) (target string, ok bool) {
	parts := map[string]string{}
	for part := range strings.SplitSeq(location, "/") {
		if name, value, found := strings.Cut(part, ":"); found {
			parts[name] = value
		}
	}
	or := func(name, otherwise string) string {
		if value, has := parts[name]; has {
			return value
		}
		return otherwise
	}
	cluster, hasCluster := parts["cluster"]
	_, hasQueue := parts["queue"]
	_, hasExchange := parts["exchange"]
	fits, valid := parseGlob(cluster, nil)
	return or("vhost", "*") + "/" + or("queue", or("exchange", "*")) + "/" + or("routing-key", "*"),
		hasCluster && valid && fits.match(server, "") && !(hasQueue && hasExchange)
}
