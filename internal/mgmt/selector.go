package mgmt

import (
	"net/url"

	"github.com/warrenmq/warren/selector"
)

// parseSelector parses a selector for looking at messages. The result is nil for a blank one.
func parseSelector(text string) (*selector.Selector, error) {
	sel, err := selector.Parse(text)
	if err != nil {
		return nil, badRequest("invalid selector: %v", err)
	}
	return sel, nil
}

// needSelector parses a selector that was given for changing messages. A blank one is an error: it probably comes from
// a script's unset variable, and would select everything.
func needSelector(text string) (*selector.Selector, error) {
	sel, err := parseSelector(text)
	if sel == nil && err == nil {
		err = badRequest("the selector is empty, and would select all messages")
	}
	return sel, err
}

// selector parses the member called selector. The result is nil if there is none.
func (b *body) selector() (sel *selector.Selector) {
	if _, given := b.members["selector"]; !given {
		return nil
	}
	if text := b.string("selector", ""); b.err == nil {
		sel, b.err = needSelector(text)
	}
	return sel
}

// wholeQuery refuses a request whose query has a malformed part. URL.Query leaves such parts out, so a selector with a
// plain % would select everything.
func wholeQuery(do func(*request) error) func(*request) error {
	return func(r *request) error {
		if _, err := url.ParseQuery(r.URL.RawQuery); err != nil {
			return badRequest("the query is not percent-encoded: %v", err)
		}
		return do(r)
	}
}
