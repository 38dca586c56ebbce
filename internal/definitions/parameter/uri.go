package parameter

import (
	"fmt"
	"net/url"
	"strings"

	"github.com/warrenmq/warren/internal/definitions/term"
)

// URIs accepts a broker's URI, or a list of them.
func URIs(key string, v any) (faults []string) {
	for _, e := range term.Items(v) {
		s, ok := e.(string)
		if !ok {
			faults = append(faults, wrong(key, "list", e)...)
		} else if reason := checkURI(s); reason != "" {
			s = maskURI(s) // the text of an error may be logged
			text := fmt.Sprintf(`"%s"`, s)
			if s == "" {
				text = "[]" // an empty string in Erlang
			}
			faults = append(faults, fmt.Sprintf(`"%s" not a valid URI: {%s,%s}`, s, reason, text))
		}
	}
	return faults
}

// checkURI returns the fault of a broker's URI, as an Erlang term.
func checkURI(s string) string {
	scheme, _, ok := strings.Cut(s, ":")
	if !ok {
		return "{unable_to_parse_uri,no_scheme}"
	}
	if scheme != "amqp" && scheme != "amqps" {
		return fmt.Sprintf(`{unexpected_uri_scheme,"%s"}`, scheme)
	}
	u, err := url.Parse(s)
	if err != nil {
		// err may contain user and password.
		return `{unable_to_parse_uri,"what is special in a user's name or password is written as %XX"}`
	}
	if vhost := strings.TrimPrefix(u.EscapedPath(), "/"); strings.Contains(vhost, "/") {
		if MaskAmbiguous(s) != "" {
			vhost = mask
		}
		return fmt.Sprintf(`{invalid_vhost,"%s"}`, vhost)
	}
	return ""
}
