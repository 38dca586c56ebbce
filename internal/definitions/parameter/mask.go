package parameter

import (
	"net/url"
	"regexp"
	"strings"

	"github.com/warrenmq/warren/internal/definitions/term"
)

// mask takes the place of a secret in a URI.
const mask = "********"

var (
	linkScheme = regexp.MustCompile(`(?i)^\s*(amqps?|https?)://`)
	// keyPassword matches the password of a key file, in RabbitMQ's URIs. Each letter of its name may be escaped.
	keyPassword = regexp.MustCompile(`(?i)([?&](p|%70)(a|%61)(s|%73){2}(w|%77)(o|%6f)(r|%72)(d|%64)=)[^&]*`)
)

// Masked returns a copy of a value from JSON in which the URIs of brokers and web servers have no secrets.
func Masked(value any) any {
	switch v := value.(type) {
	case string:
		if linkScheme.MatchString(v) {
			return maskURI(v)
		}
	case []any:
		out := make([]any, len(v))
		for i := range v {
			out[i] = Masked(v[i])
		}
		return out
	case map[string]any:
		out := make(map[string]any, len(v))
		for key := range v {
			out[key] = Masked(v[key])
		}
		return out
	}
	return value
}

// maskURI returns s without its secrets. s need not be valid.
func maskURI(s string) string {
	scheme, rest, ok := strings.Cut(s, "://")
	if ok {
		scheme += "://"
	} else {
		scheme, rest = "", s
	}
	if strings.Contains(strings.ToLower(scheme), "http") {
		return scheme + maskWebAddress(s)
	}
	rest = keyPassword.ReplaceAllString(rest, "${1}"+mask)
	at := strings.LastIndexByte(rest, '@')
	if user, _, ok := strings.Cut(rest[:max(at, 0)], ":"); ok {
		return scheme + user + ":" + mask + rest[at:]
	}
	return scheme + rest
}

// MaskAmbiguous handles a broker's URI with an "@" behind its host. The "@" may end a password that has an unescaped
// "/", "?" or "#". Then host, port and vhost are really parts of the password. The result shows only what follows the
// "@". The result is "" for any other URI.
func MaskAmbiguous(uri string) string {
	scheme, rest, _ := strings.Cut(keyPassword.ReplaceAllString(uri, "${1}"), "://")
	at := strings.LastIndexByte(rest, '@')
	login := rest[:max(at, 0)]
	if !strings.Contains(login, ":") || !strings.ContainsAny(login, "/?#") {
		return ""
	}
	address, _, _ := strings.Cut(rest[at:], "?")
	return scheme + "://" + mask + address
}

// maskWebAddress returns the part of a URL behind its scheme. Only the host is shown, and the user name if there is a
// password. The rest is masked, because webhooks have their tokens in the path, in the query, or in place of the user.
func maskWebAddress(s string) string {
	u, err := url.Parse(s)
	if err != nil {
		return mask
	}
	shown := u.Host
	if _, ok := u.User.Password(); ok {
		shown = url.User(u.User.Username()).String() + ":" + mask + "@" + shown
	} else if u.User != nil {
		shown = mask + "@" + shown
	}
	if len(u.Path) > 1 || u.RawQuery != "" {
		return shown + "/" + mask
	}
	return shown + u.Path
}

// Unmasked returns a copy of value in which each masked URI is replaced by the original URI from the same member of
// stored. The whole URI must be exactly as Masked has returned it, so that a secret is never sent to another server.
// The error is an *Error.
func Unmasked(value, stored any) (any, error) {
	var err error
	switch v := value.(type) {
	case string:
		if linkScheme.MatchString(v) && strings.Contains(v, mask) {
			return original(v, stored)
		}
	case []any:
		list, _ := stored.([]any)
		out := make([]any, len(v))
		for i := range v {
			if i < len(list) { // two URIs may differ only in their secrets, so try the same index first
				out[i], err = Unmasked(v[i], list[i])
			}
			if i >= len(list) || err != nil {
				out[i], err = Unmasked(v[i], stored)
			}
			if err != nil {
				return nil, err
			}
		}
		return out, nil
	case map[string]any:
		members, _ := stored.(map[string]any)
		out := make(map[string]any, len(v))
		for key := range v {
			out[key], err = Unmasked(v[key], members[key])
			if err != nil {
				return nil, err
			}
		}
		return out, nil
	}
	return value, nil
}

// original returns the URI that masked stands for. stored is a URI, or a list of URIs.
func original(masked string, stored any) (any, error) {
	for _, candidate := range term.Items(stored) {
		if s, ok := candidate.(string); ok && maskURI(s) == masked {
			return s, nil
		}
	}
	return nil, Invalid(`"` + maskURI(masked) + `" is new or changed, so its secrets must be given in place of ` + mask)
}
