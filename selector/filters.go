package selector

import (
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/warrenmq/warren/amqp/amqp10"
)

// ContainerHeader is the header in which the broker records the container id of a message's sender, as a string.
const ContainerHeader = "x-container-id"

// Filters are the filters of one AMQP 1.0 link. A message must pass all of them.
type Filters struct {
	JMS         string     // jms-selector
	SQL         string     // amqp:sql-filter
	Properties  amqp10.Map // amqp:properties-filter: keys such as "subject", "group-id"
	Application amqp10.Map // amqp:application-properties-filter
	NotFrom     string     // no-local: the ContainerHeader of the messages to leave out, any bytes; "" for none
}

// Compile returns the selector for all filters; nil if there is none. A blank text and an empty map are no filter. The
// error names the filter and the place of the mistake. Filters that differ only in notation, or in the order of a map,
// have the same Selector.String.
func (f *Filters) Compile() (*Selector, error) {
	var texts []string
	for _, filter := range []struct {
		name    string
		compile func() (*Selector, error)
	}{
		{"jms-selector", func() (*Selector, error) { return parseFilter(f.JMS, linkJMS) }},
		{"sql-filter", func() (*Selector, error) { return parseFilter(f.SQL, linkSQL) }},
		{"properties-filter", func() (*Selector, error) { return compileMap(f.Properties, propertyCondition) }},
		{"application-properties-filter", func() (*Selector, error) {
			return compileMap(f.Application, applicationCondition)
		}},
	} {
		s, err := filter.compile()
		if err != nil {
			return nil, fmt.Errorf("%s: %w", filter.name, err)
		}
		if s != nil {
			texts = append(texts, s.text)
		}
	}
	if f.NotFrom != "" {
		texts = append(texts, string(textValue([]byte(f.NotFrom)).appendText([]byte(prefixes[notFrom]+" "))))
	}
	s, err := Parse(strings.Join(texts, partSeparator+" "))
	if err != nil {
		return nil, fmt.Errorf("the filters together: %w", err)
	}
	return s, nil
}

// parseFilter reads a text that has one part, without a prefix.
func parseFilter(text string, d dialect) (*Selector, error) {
	return compile(text, func(s *Selector) {
		p := parser{text: text, dialect: d}
		s.parts = []part{p.part()}
		if p.token.at < len(text) {
			refuse(p.token.at, expectedEnd)
		}
	})
}

// compileMap translates a property filter into an SQL filter. condition translates one entry.
//
// Spec: OASIS AMQP Filter Expressions 1.0, section 4.
func compileMap(entries amqp10.Map, condition func(key string, v any) (string, error)) (*Selector, error) {
	var all []string
	for i, e := range entries {
		key, ok := amqp10.Text(e.Key)
		if !ok || !utf8.ValidString(key) || key == "" || len(key) > maxName {
			return nil, fmt.Errorf("entry %d: a key is a string or a symbol of 1 to %d bytes in UTF-8", i+1, maxName)
		}
		text, err := condition(key, e.Value)
		if err != nil {
			return nil, fmt.Errorf("entry %.64q: %w", key, err)
		}
		all = append(all, text)
	}
	slices.Sort(all)
	return parseFilter(strings.Join(all, " AND "), linkSQL)
}

func applicationCondition(key string, v any) (string, error) {
	return entryCondition(string(appendSQLName(nil, key)), v)
}

func propertyCondition(key string, v any) (string, error) {
	name := strings.ReplaceAll(key, "-", "_")
	i := slices.Index(amqp10.PropertyNames, name)
	if i < 0 {
		return "", errors.New("the properties section has no such field")
	}
	reference, _ := referenceOf(v)
	isText, isWhole := reference.kind == text, reference.kind == integer || reference.kind == unsigned
	fits := isText
	switch amqp10.Property(i) {
	case amqp10.MessageID, amqp10.CorrelationID:
		fits = isText || isWhole
	case amqp10.AbsoluteExpiryTime, amqp10.CreationTime, amqp10.GroupSequence:
		fits = isWhole
	}
	if v != nil && !fits {
		return "", errors.New("the field never has a value of this type")
	}
	return entryCondition("p."+name, v)
}

// likeEscapes makes a string a pattern that matches only that string, with the escape character !.
var likeEscapes = strings.NewReplacer("!", "!!", "%", "!%", "_", "!_")

// entryCondition returns the condition that the field called name matches the reference value v.
func entryCondition(name string, v any) (string, error) {
	switch s, _ := v.(string); {
	case v == nil:
		return "EXISTS(" + name + ")", nil
	case !utf8.ValidString(s):
		return "", errors.New("the string is not UTF-8")
	case strings.HasPrefix(s, "&p:"):
		return name + " LIKE " + string(appendQuoted(nil, likeEscapes.Replace(s[3:])+"%", "'")) + " ESCAPE '!'", nil
	case strings.HasPrefix(s, "&s:"):
		return name + " LIKE " + string(appendQuoted(nil, "%"+likeEscapes.Replace(s[3:]), "'")) + " ESCAPE '!'", nil
	case strings.HasPrefix(s, "&&"):
		v = s[1:]
	case strings.HasPrefix(s, "&"):
		return "", errors.New("a string that begins with & must begin with &p:, &s: or &&")
	}
	reference, ok := referenceOf(v)
	switch {
	case !ok:
		return "", errors.New("decimals, lists, maps, arrays and described values cannot be compared")
	case reference.kind == floating && (math.IsNaN(reference.float()) || math.IsInf(reference.float(), 0)):
		return "", errors.New("the number is not finite")
	}
	return name + " = " + string(reference.appendText(nil)), nil
}

// referenceOf converts a result of amqp10.Decode as evaluation.fieldOf converts the fields of messages.
func referenceOf(v any) (_ value, ok bool) {
	switch v := v.(type) {
	case bool:
		return booleanValue(v), true
	case string:
		return textValue([]byte(v)), true
	case amqp10.Symbol:
		return textValue([]byte(v)), true
	case []byte:
		return textValue(v), true
	case amqp10.UUID:
		return textValue(v[:]), true
	case int8, int16, int32, int64, amqp10.Timestamp, amqp10.Char:
		return intValue(reflect.ValueOf(v).Int()), true
	case uint8, uint16, uint32, uint64:
		return unsignedValue(reflect.ValueOf(v).Uint()), true
	case float32, float64:
		return floatValue(reflect.ValueOf(v).Float()), true
	}
	return value{}, false
}
