package messages

import (
	"net/url"

	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/selector"
)

// parseSelector parses a selector for looking at messages. The result is nil for a blank selector.
func parseSelector(text string) (*selector.Selector, error) {
	sel, err := selector.Parse(text)
	if err != nil {
		return nil, rest.BadRequest("invalid selector: %v", err)
	}
	return sel, nil
}

// requireSelector parses a selector that was given for changing messages. A blank selector would select everything, and
// probably comes from a script's unset variable. It is therefore an error.
func requireSelector(text string) (*selector.Selector, error) {
	sel, err := parseSelector(text)
	if sel == nil && err == nil {
		err = rest.BadRequest("the selector is empty, and would select all messages")
	}
	return sel, err
}

// selectorMember parses the member called selector. The result is nil if there is none.
func selectorMember(b *rest.Body) (sel *selector.Selector) {
	if _, given := b.Members["selector"]; !given {
		return nil
	}
	if text := b.String("selector", ""); b.Err == nil {
		sel, b.Err = requireSelector(text)
	}
	return sel
}

// StrictQuery refuses a request whose query has a malformed part. URL.Query leaves such parts out, so a selector with a
// plain % would select everything.
func StrictQuery(do rest.Handler) rest.Handler {
	return func(r *rest.Request) error {
		if _, err := url.ParseQuery(r.URL.RawQuery); err != nil {
			return rest.BadRequest("the query is not percent-encoded: %v", err)
		}
		return do(r)
	}
}
