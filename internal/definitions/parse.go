package definitions

import (
	"bytes"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"unicode/utf8"
)

// An Error describes an invalid entry. Entry identifies it, for example as "queue 'q' in vhost '/'".
type Error struct {
	Entry string
	Err   error
}

// Error returns the entry and its fault.
func (e *Error) Error() string { return e.Entry + ": " + e.Err.Error() }

// Unwrap returns the fault.
func (e *Error) Unwrap() error { return e.Err }

// Parse parses a document. It ignores unknown members. It leaves out invalid entries, and adds an *Error for each such
// entry to Skipped. If the text is not JSON, the error names the line.
func Parse(data []byte) (*Document, error) {
	if at := firstInvalidUTF8(data); at >= 0 {
		return nil, fmt.Errorf("the definitions are not UTF-8: line %d", line(data, at))
	}
	var sections map[string]json.RawMessage
	err := json.Unmarshal(data, &sections)
	var syntax *json.SyntaxError
	if errors.As(err, &syntax) {
		data = StandardJSON(data)
		err = json.Unmarshal(data, &sections)
	}
	if err != nil {
		if errors.As(err, &syntax) {
			return nil, fmt.Errorf("the definitions are not JSON: line %d: %w", line(data, int(syntax.Offset)), err)
		}
		return nil, errors.New("the definitions are not a JSON object")
	}
	d := new(Document)
	v := reflect.ValueOf(d).Elem()
	for i := range v.NumField() {
		name, _, _ := strings.Cut(v.Type().Field(i).Tag.Get("json"), ",")
		if raw, ok := sections[name]; ok && name != "-" && string(raw) != "null" {
			d.Skipped = append(d.Skipped, parseSection(name, raw, v.Field(i))...)
		}
	}
	return d, nil
}

// line returns the line number of the byte at the given index.
func line(data []byte, at int) int { return 1 + bytes.Count(data[:at], []byte("\n")) }

// firstInvalidUTF8 returns the index of the first byte that is not valid UTF-8, or -1. The JSON decoder would replace
// such bytes, and so change names.
func firstInvalidUTF8(data []byte) int {
	if utf8.Valid(data) {
		return -1
	}
	at := 0
	for {
		r, n := utf8.DecodeRune(data[at:])
		if r == utf8.RuneError && n == 1 {
			return at
		}
		at += n
	}
}

// required lists the required members of entries. Otherwise a policy without a pattern would apply to every queue, and
// a forgotten permission would go unnoticed.
var required = map[string][]string{
	"permissions":       {"configure", "write", "read"},
	"topic_permissions": {"write", "read"},
	"policies":          {"pattern"},
	"access_keys":       {"encrypted_secret"},
}

// incomplete returns an error if an entry of a section lacks a required member.
func incomplete(section string, e json.RawMessage) error {
	var members map[string]json.RawMessage
	if len(required[section]) == 0 || json.Unmarshal(e, &members) != nil {
		return nil
	}
	for _, name := range required[section] {
		if raw, ok := members[name]; !ok || string(raw) == "null" {
			return fmt.Errorf("it has no %s", name)
		}
	}
	return nil
}

// parseSection decodes one member into f. If that fails, parseSection decodes the entries of a list one by one, and
// leaves out the invalid entries.
func parseSection(name string, raw json.RawMessage, f reflect.Value) (wrong []error) {
	err := decode(raw, f.Addr().Interface())
	if err == nil && !hasNameless(name, f) && required[name] == nil {
		return nil
	}
	f.SetZero()
	if f.Kind() != reflect.Slice {
		return []error{&Error{name, err}}
	}
	var entries []json.RawMessage
	if err := json.Unmarshal(raw, &entries); err != nil {
		return []error{&Error{name, errors.New("it is not a list")}}
	}
	for i, e := range entries {
		one := reflect.MakeSlice(f.Type(), 1, 1)
		err := decode(e, one.Index(0).Addr().Interface())
		if err == nil {
			err = incomplete(name, e)
		}
		switch {
		case err != nil:
			wrong = append(wrong, &Error{fmt.Sprintf("%s[%d]%s", name, i, nameOf(e)), err})
		case hasNameless(name, one):
			wrong = append(wrong, &Error{fmt.Sprintf("%s[%d]", name, i), errors.New("it has no name")})
		default:
			f.Set(reflect.AppendSlice(f, one))
		}
	}
	return wrong
}

// hasNameless reports whether a section has entries without a name, which could be neither used nor deleted. Exchanges
// are exempt, as the default exchange has no name.
func hasNameless(section string, f reflect.Value) bool {
	if f.Kind() != reflect.Slice || section == "exchanges" {
		return false
	}
	name, ok := f.Type().Elem().FieldByName("Name")
	for i := 0; ok && i < f.Len(); i++ {
		if f.Index(i).FieldByIndex(name.Index).Len() == 0 {
			return true
		}
	}
	return false
}

// nameOf returns an entry's name, quoted, after a space. The rest of the entry is left out, because errors are logged
// and the entry may contain a password.
func nameOf(e json.RawMessage) string {
	var named struct{ Name string }
	json.Unmarshal(e, &named)
	if named.Name == "" { // the other members may be invalid
		return ""
	}
	return " '" + named.Name + "'"
}

var objectType = reflect.TypeFor[Object]()

func kindOf(v any) string {
	switch v.(type) {
	case nil:
		return "null"
	case string:
		return "string"
	case bool:
		return "bool"
	case []any:
		return "array"
	}
	return "number"
}

// decode is json.Unmarshal, with errors for the author of the file.
func decode(b []byte, v any) error {
	err := json.Unmarshal(b, v)
	wrong, ok := errors.AsType[*json.UnmarshalTypeError](err)
	if !ok {
		return err
	}
	// Only version 2 of the package says where an UnmarshalJSON method has failed.
	located := jsonv2.Unmarshal(b, v, json.DefaultOptionsV1(), json.ReportErrorsWithLegacySemantics(false))
	if at, ok := errors.AsType[*jsonv2.SemanticError](located); ok {
		wrong.Field = strings.Join(slices.Collect(at.JSONPointer.Tokens()), ".")
	}
	want := map[reflect.Kind]string{
		reflect.String: "a string",
		reflect.Bool:   "true or false",
		reflect.Slice:  "a list",
		reflect.Map:    "an object",
		reflect.Struct: "an object",
	}[wrong.Type.Kind()]
	if wrong.Field == "" {
		return fmt.Errorf("a %s stands where %s belongs", wrong.Value, want)
	}
	return fmt.Errorf("%s is a %s and not %s", wrong.Field, wrong.Value, want)
}
