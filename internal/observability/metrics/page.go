package metrics

import (
	"crypto/sha256"
	"encoding/hex"
	"io"
	"math"
	"strconv"
	"strings"
	"unicode/utf8"
)

// A Page is a response in Prometheus' text format, written as it is generated.
type Page struct {
	w    io.Writer
	b    []byte
	name string // of the current family
	err  error
}

const pageBuffer = 64 << 10

// Family starts a family. kind is gauge, counter or histogram.
func (p *Page) Family(name, kind, help string) {
	p.name = name
	p.b = append(p.b, "# HELP "...)
	p.b = append(p.b, name...)
	p.b = append(p.b, ' ')
	p.b = append(p.b, help...)
	p.b = append(p.b, "\n# TYPE "...)
	p.b = append(p.b, name...)
	p.b = append(p.b, ' ')
	p.b = append(p.b, kind...)
	p.b = append(p.b, '\n')
}

// single writes a family with one value.
func (p *Page) single(name, kind, help string, v float64) {
	p.Family(name, kind, help)
	p.sample("", v)
}

// sample writes one value of the current family. labels are from label, joined by commas.
func (p *Page) sample(labels string, v float64) { p.part("", labels, v) }

// part writes a value whose name has a suffix.
func (p *Page) part(suffix, labels string, v float64) {
	p.b = append(p.b, p.name...)
	p.b = append(p.b, suffix...)
	if labels != "" {
		p.b = append(p.b, '{')
		p.b = append(p.b, labels...)
		p.b = append(p.b, '}')
	}
	p.value(v)
}

// Labelled writes a value of the current family, with labels as alternating names and values.
func (p *Page) Labelled(v float64, labels ...string) {
	p.b = append(p.b, p.name...)
	sep := byte('{')
	for i := 0; i < len(labels); i += 2 {
		p.b = append(p.b, sep)
		p.b = appendLabel(p.b, labels[i], labels[i+1])
		sep = ','
	}
	p.b = append(p.b, '}')
	p.value(v)
}

func (p *Page) value(v float64) {
	p.b = append(p.b, ' ')
	p.b = appendNumber(p.b, v)
	p.b = append(p.b, '\n')
	if len(p.b) >= pageBuffer {
		p.flush()
	}
}

func appendNumber(b []byte, v float64) []byte {
	if v == math.Trunc(v) && math.Abs(v) < 1<<53 {
		return strconv.AppendInt(b, int64(v), 10)
	}
	return strconv.AppendFloat(b, v, 'g', -1, 64)
}

// bound formats v as the le label of a bucket, in Prometheus' canonical form.
func bound(v float64) string {
	s := strconv.FormatFloat(v, 'g', -1, 64)
	if !strings.ContainsAny(s, ".e") {
		s += ".0"
	}
	return s
}

// flush writes the buffered text. After an error nothing more is written.
func (p *Page) flush() {
	if p.err == nil {
		_, p.err = p.w.Write(p.b)
	}
	p.b = p.b[:0]
}

var escaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)

// label returns name="value". join combines several with commas.
func label(name, value string) string { return string(appendLabel(nil, name, value)) }

func appendLabel(b []byte, name, value string) []byte {
	b = append(b, name...)
	b = append(b, `="`...)
	if len(value) > labelMax || !utf8.ValidString(value) {
		value = standIn(value)
	}
	if strings.ContainsAny(value, "\\\"\n") {
		value = escaper.Replace(value)
	}
	b = append(b, value...)
	return append(b, '"')
}

// labelMax is the most bytes of a label's value. The name of any queue fits.
const labelMax = 255

// standIn returns a label's value for a name that is too long or is not UTF-8. Prometheus rejects a whole scrape for
// one invalid value, or for two equal series. So the value ends with a hash of the name.
func standIn(name string) string {
	sum := sha256.Sum256([]byte(name))
	hash := "~" + hex.EncodeToString(sum[:8])
	return strings.ToValidUTF8(name[:min(len(name), labelMax-len(hash))], "?") + hash
}

func join(labels ...string) string { return strings.Join(labels, ",") }
