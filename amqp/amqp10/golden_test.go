package amqp10

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/warrenmq/warren/amqp"
)

// golden reads a file of lines "name: hex hex ...".
func golden(t *testing.T, file string) map[string][][]byte {
	content, err := os.ReadFile("testdata/" + file)
	if err != nil {
		t.Fatal(err)
	}
	cases := map[string][][]byte{}
	for line := range strings.Lines(string(content)) {
		if name, parts, _ := strings.Cut(line, ": "); line[0] != '#' {
			for part := range strings.FieldsSeq(parts) {
				cases[name] = append(cases[name], encoded(part))
			}
		}
	}
	return cases
}

func (p published) parts() (address, header, body []byte) {
	return amqp.AppendAddress(nil, "", "s"), amqp.AppendHeader(nil, &p.Properties, uint64(len(p.body))), []byte(p.body)
}

func (p published) convert() []byte {
	address, header, body := p.parts()
	return AppendMessage(nil, address, header, body)
}

func convert(b []byte) (address, header, body []byte) {
	var m Message
	m.Parse(b)
	return m.AppendAddress(nil, "s"), m.AppendHeader(nil), m.AppendBody(nil)
}

// describe returns a message of AMQP 0-9-1 as text, with its headers sorted by name as RabbitMQ sorts them.
func describe(address, header, body []byte) string {
	p, err := amqp.ParseProperties(header)
	_, size, _ := amqp.BodySize(header)
	slices.SortStableFunc(p.Headers, func(a, b amqp.Field) int { return strings.Compare(a.Name, b.Name) })
	return fmt.Sprintf("%q %q %d %q %v", address, amqp.AppendHeader(nil, &p, 0)[flagsAt:], size, body, err)
}

func TestPublishedAsInRabbitMQ(t *testing.T) {
	entries := golden(t, "published.txt")
	for name, p := range publishedCases {
		if got, want := dump(p.convert()), dump(slices.Concat(entries[name]...)); got != want {
			t.Errorf("%s:\n got %s\nwant %s", name, got, want)
		}
	}
}

// differences turn RabbitMQ's deliveries into Warren's: a string is text, and a subject is the type.
var differences = map[string]func(p *amqp.Properties, body []byte) []byte{
	"value": func(p *amqp.Properties, _ []byte) []byte {
		p.Flags, p.Headers = p.Flags&^amqp.FlagType, p.Headers.With(amqp.BodyTypeHeader, "text")
		return []byte("v")
	},
	"value with type": func(p *amqp.Properties, _ []byte) []byte {
		p.Type, p.Headers = "t", p.Headers.With(amqp.BodyTypeHeader, "text")
		return []byte("v")
	},
	"all fields": func(p *amqp.Properties, body []byte) []byte {
		p.Flags, p.Type = p.Flags|amqp.FlagType, "subject"
		return body
	},
}

func TestDeliveredAsInRabbitMQ(t *testing.T) {
	deliveries := golden(t, "stored.txt")
	for name, entry := range storedCases {
		address, header, body := convert(encoded(entry))
		header = amqp.AppendHeaderWith(nil, header, "x-stream-offset", 0)
		d := append(deliveries[name], nil, nil, nil)
		if differ := differences[name]; differ != nil {
			p, _ := amqp.ParseProperties(d[1])
			d[2] = differ(&p, d[2])
			d[1] = amqp.AppendHeader(nil, &p, uint64(len(d[2])))
		}
		if got, want := describe(address, header, body), describe(d[0], d[1], d[2]); got != want {
			t.Errorf("%s:\n got %s\nwant %s", name, got, want)
		}
	}
}
