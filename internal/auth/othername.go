package auth

import (
	"crypto/x509"
	"encoding/asn1"
	"encoding/binary"
	"strings"
)

// otherNames returns the certificate's alternative names of type otherName, such as user principal names of Active
// Directory. As in RabbitMQ the name's type identifier is ignored, and a value that is not a DirectoryString is "". RFC
// 5280, 4.2.1.6.
func otherNames(cert *x509.Certificate) (names []string) {
	for _, e := range cert.Extensions {
		if e.Id.String() != "2.5.29.17" {
			continue
		}
		var all asn1.RawValue
		asn1.Unmarshal(e.Value, &all) // cannot fail: crypto/x509 has parsed it for the other types
		for rest := all.Bytes; len(rest) > 0; {
			var name asn1.RawValue
			var err error
			rest, err = asn1.Unmarshal(rest, &name)
			if err != nil {
				break
			}
			if name.Class == asn1.ClassContextSpecific && name.Tag == 0 {
				names = append(names, otherName(name.Bytes))
			}
		}
	}
	return names
}

// otherName returns the text of an otherName: an identifier, followed by any value with tag 0.
func otherName(b []byte) string {
	var id asn1.ObjectIdentifier
	b, err := asn1.Unmarshal(b, &id)
	if err != nil {
		return ""
	}
	var tagged, value asn1.RawValue
	_, err = asn1.Unmarshal(b, &tagged)
	if err != nil || tagged.Class != asn1.ClassContextSpecific || tagged.Tag != 0 {
		return ""
	}
	if _, err := asn1.Unmarshal(tagged.Bytes, &value); err != nil || value.Class != asn1.ClassUniversal {
		return ""
	}
	return directoryString(value)
}

// tagUniversalString is the tag of UTF-32 strings, which encoding/asn1 does not support.
const tagUniversalString = 28

func directoryString(v asn1.RawValue) string {
	width := 0
	switch v.Tag {
	case asn1.TagUTF8String, asn1.TagPrintableString, asn1.TagT61String:
		return string(v.Bytes)
	case asn1.TagBMPString:
		width = 2
	case tagUniversalString:
		width = 4
	default:
		return ""
	}
	var text strings.Builder
	for b := v.Bytes; len(b) >= width; b = b[width:] {
		var char [4]byte
		copy(char[4-width:], b[:width])
		text.WriteRune(rune(binary.BigEndian.Uint32(char[:])))
	}
	return text.String()
}
