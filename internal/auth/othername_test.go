package auth

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"testing"

	"github.com/warrenmq/warren/internal/config"
)

// der encodes a value with this tag from its parts.
func der(class, tag int, compound bool, parts ...[]byte) []byte {
	v := asn1.RawValue{Class: class, Tag: tag, IsCompound: compound}
	for _, p := range parts {
		v.Bytes = append(v.Bytes, p...)
	}
	b, err := asn1.Marshal(v)
	if err != nil {
		panic(err)
	}
	return b
}

// TestOtherName expects the names that RabbitMQ 3.13.7 takes from certificates with these values. RabbitMQ closes the
// socket for the others.
func TestOtherName(t *testing.T) {
	id, err := asn1.Marshal(asn1.ObjectIdentifier{1, 3, 6, 1, 4, 1, 311, 20, 2, 3})
	must(t, err)
	other := func(value []byte) []byte {
		return der(asn1.ClassContextSpecific, 0, true, id, der(asn1.ClassContextSpecific, 0, true, value))
	}
	text := func(tag int, s string) []byte { return other(der(asn1.ClassUniversal, tag, false, []byte(s))) }
	names := [][]byte{
		text(asn1.TagUTF8String, "joe@example.org"),
		der(asn1.ClassContextSpecific, 2, false, []byte("a.b")), // a DNS name, which is not used
		text(asn1.TagPrintableString, "joe"),
		text(asn1.TagT61String, "joe"),
		text(asn1.TagBMPString, "\x00j\x00\xf6\x00e"),
		text(tagUniversalString, "\x00\x00\x00j\x00\x00\x00o\x00\x00\x00e"),
		text(asn1.TagIA5String, "joe"),
		text(asn1.TagInteger, "\x05"),
		other(nil),
		der(asn1.ClassContextSpecific, 0, true, id),
		text(asn1.TagUTF8String, ""),
	}
	cert := &x509.Certificate{Extensions: []pkix.Extension{
		{Id: asn1.ObjectIdentifier{2, 5, 29, 37}, Value: []byte{0x30, 0}},
		{Id: asn1.ObjectIdentifier{2, 5, 29, 17}, Value: der(asn1.ClassUniversal, asn1.TagSequence, true, names...)},
	}}
	for i, want := range []string{"joe@example.org", "joe", "joe", "jöe", "joe", "", "", "", "", "", ""} {
		login := config.CertLogin{From: "subject_alternative_name", SANType: "other_name", SANIndex: i}
		got, err := certUser(cert, login)
		if got != want || (err != nil) != (want == "") {
			t.Errorf("%d: got %q, %v, want %q", i, got, err, want)
		}
	}
}
