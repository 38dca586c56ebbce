package auth

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"slices"
	"strings"

	"github.com/warrenmq/warren/internal/config"
)

// certUser returns the name of the user that a certificate identifies.
func certUser(cert *x509.Certificate, c config.CertLogin) (string, error) {
	if strings.HasPrefix(c.From, "subject_alt") {
		return alternativeName(cert, c.SANType, c.SANIndex)
	}
	var subject pkix.RDNSequence
	if rest, err := asn1.Unmarshal(cert.RawSubject, &subject); err != nil || len(rest) > 0 {
		return "", fmt.Errorf("the client certificate's subject cannot be read")
	}
	if c.From == "distinguished_name" {
		return distinguishedName(subject), nil
	}
	var names []string
	for _, set := range subject {
		for _, a := range set {
			if a.Type.String() == "2.5.4.3" {
				names = append(names, fmt.Sprint(a.Value))
			}
		}
	}
	if len(names) == 0 {
		return "", fmt.Errorf("the client certificate's subject has no common name")
	}
	return strings.Join(names, ","), nil
}

// alternativeName returns the certificate's alternative name with the given index among those of its type.
func alternativeName(cert *x509.Certificate, kind string, index int) (string, error) {
	var names []string
	switch kind {
	case "dns":
		names = cert.DNSNames
	case "email":
		names = cert.EmailAddresses
	case "ip":
		for _, ip := range cert.IPAddresses {
			names = append(names, ip.String())
		}
	case "uri":
		for _, u := range cert.URIs {
			names = append(names, u.String())
		}
	case "other_name":
		names = otherNames(cert)
	}
	if index >= len(names) {
		return "", fmt.Errorf("the client certificate has %d alternative names of type %s, and number %d is asked for",
			len(names), kind, index)
	}
	if names[index] == "" {
		return "", fmt.Errorf("the client certificate's alternative name %d of type %s holds no text", index, kind)
	}
	return names[index], nil
}

// attributeNames are the attribute types for which RabbitMQ has a name. Others are written as numbers.
var attributeNames = map[string]string{
	"2.5.4.3": "CN", "2.5.4.4": "SN", "2.5.4.5": "SERIALNUMBER", "2.5.4.6": "C", "2.5.4.7": "L", "2.5.4.8": "ST",
	"2.5.4.10": "O", "2.5.4.11": "OU", "2.5.4.12": "TITLE", "2.5.4.42": "GIVENNAME", "2.5.4.43": "INITIALS",
	"2.5.4.44": "GENERATIONQUALIFIER", "2.5.4.65": "PSEUDONYM", "0.9.2342.19200300.100.1.25": "DC",
	"0.9.2342.19200300.100.1.1": "UID", "1.2.840.113549.1.9.1": "EMAILADDRESS",
}

// distinguishedName formats a subject as RabbitMQ does. This is nearly RFC 4514: the last part comes first, and bytes
// other than printable ASCII, but also ~, are hexadecimal. It must match exactly, because user names are in this
// format.
func distinguishedName(subject pkix.RDNSequence) string {
	var parts []string
	for _, set := range slices.Backward(subject) {
		var both []string
		for _, a := range set {
			name, ok := attributeNames[a.Type.String()]
			if !ok {
				name = a.Type.String()
			}
			both = append(both, name+"="+escape(fmt.Sprint(a.Value)))
		}
		parts = append(parts, strings.Join(both, "+"))
	}
	return strings.Join(parts, ",")
}

func escape(value string) string {
	var b strings.Builder
	for i := range len(value) {
		c := value[i]
		switch {
		case strings.IndexByte(`,+"\<>;`, c) >= 0, c == '#' && i == 0, c == ' ' && (i == 0 || i == len(value)-1):
			b.WriteByte('\\')
			b.WriteByte(c)
		case c < ' ' || c >= '~':
			fmt.Fprintf(&b, `\%02X`, c)
		default:
			b.WriteByte(c)
		}
	}
	return b.String()
}
