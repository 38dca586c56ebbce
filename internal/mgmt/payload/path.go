package payload

import (
	"bytes"
	"cmp"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/tidwall/gjson"
)

// A Condition says that JSON has a value at a path, or a certain value.
type Condition struct {
	path  string  // for gjson
	value *string // nil: any
}

// step matches one step of a path: a name, an index or a wildcard.
var step = regexp.MustCompile(`^(?:\.?([^.\[\]=]+)|\['([^']*)'\]|\[(\d+)\]|\[(\*)\])`)

// ParseCondition parses PATH or PATH=VALUE. A path has the names, indexes and array wildcards of JSONPath (RFC 9535),
// as in $.items[*].sku or user['e.mail']; the $ is optional. The value is compared as text, and may be in double
// quotes. Filters and descendants are left out, so that the time for a body is linear.
func ParseCondition(text string) (*Condition, error) {
	const textMax = 1024
	var steps []string
	rest := strings.TrimPrefix(text, "$")
	for m := step.FindStringSubmatch(rest); m != nil && len(text) <= textMax; m = step.FindStringSubmatch(rest) {
		steps, rest = append(steps, gjson.Escape(m[1]+m[2]+m[3])), rest[len(m[0]):]
		if m[4] != "" {
			steps[len(steps)-1] = "#"
		}
	}
	value, compares := strings.CutPrefix(rest, "=")
	if steps == nil || rest != "" && !compares {
		return nil, fmt.Errorf("'%.100s' is no JSON path such as user.id, $.items[0].sku=a7 or tags[*]=new", text)
	}
	if steps[len(steps)-1] == "#" { // it would be the length of the array, whose elements Matches compares anyway
		steps = steps[:len(steps)-1]
	}
	c := &Condition{path: cmp.Or(strings.Join(steps, "."), "@this")}
	if compares {
		value = strings.TrimPrefix(value, "=")
		if unquoted, err := strconv.Unquote(value); err == nil && value[0] == '"' {
			value = unquoted
		}
		c.value = &value
	}
	return c, nil
}

// Matches reports whether json meets the condition. An array does if one of its elements does.
func (c *Condition) Matches(json []byte) bool {
	start := bytes.TrimLeft(json, " \t\r\n")
	return len(start) > 0 && (start[0] == '{' || start[0] == '[') && c.matches(gjson.GetBytes(json, c.path), 0)
}

func (c *Condition) matches(r gjson.Result, depth int) (found bool) {
	if !r.IsArray() {
		return r.Exists() && (c.value == nil || r.String() == *c.value || r.Raw == *c.value)
	}
	r.ForEach(func(_, element gjson.Result) bool {
		found = depth < depthMax && c.matches(element, depth+1)
		return !found
	})
	return found
}
