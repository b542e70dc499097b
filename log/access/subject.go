package access

import (
	"crypto/x509"
	"encoding/asn1"
	"encoding/hex"
	"slices"
	"strings"
)

// attribute is one part of a certificate's subject, such as CN=ann. The raw subject is parsed here because pkix.Name loses their order.
type attribute struct {
	Type  asn1.ObjectIdentifier
	Value asn1.RawValue
}

// attributeSET is a relative distinguished name. encoding/asn1 decodes a slice as a SET if its type's name ends in SET.
type attributeSET []attribute

// attributeNames are those that RFC 2253 has.
var attributeNames = map[string]string{"2.5.4.3": "CN", "2.5.4.6": "C", "2.5.4.7": "L", "2.5.4.8": "ST", "2.5.4.9": "STREET", "2.5.4.10": "O",
	"2.5.4.11": "OU", "0.9.2342.19200300.100.1.25": "DC", "0.9.2342.19200300.100.1.1": "UID"}

// Subject is the principal that a client's certificate names. It is spelled as Java spells it (RFC 2253, the last part first),
// since ACLs and quotas that were written for Kafka have it so.
func Subject(c *x509.Certificate) Principal {
	var parts []attributeSET
	if rest, err := asn1.Unmarshal(c.RawSubject, &parts); err != nil || len(rest) > 0 {
		return User(c.Subject.String()) // This is not expected, because x509 has parsed the same bytes.
	}
	names := make([]string, 0, len(parts))
	for _, set := range slices.Backward(parts) {
		together := make([]string, len(set))
		for i, a := range set {
			together[i] = a.String()
		}
		names = append(names, strings.Join(together, "+"))
	}
	return User(strings.Join(names, ","))
}

func (a attribute) String() string {
	name, value := attributeNames[a.Type.String()], ""
	if name == "" {
		return a.Type.String() + "=#" + hex.EncodeToString(a.Value.FullBytes)
	}
	if _, err := asn1.Unmarshal(a.Value.FullBytes, &value); err != nil {
		return name + "=#" + hex.EncodeToString(a.Value.FullBytes)
	}
	// Leading and trailing blanks, which lie outside value[first:last], are escaped like the special characters.
	first, last := len(value)-len(strings.TrimLeft(value, " \r")), len(strings.TrimRight(value, " \r"))
	var b strings.Builder
	b.WriteString(name + "=")
	for i, c := range []byte(value) {
		switch {
		case c == 0:
			b.WriteString(`\00`)
			continue
		case i < first, i >= last, strings.IndexByte(`,=+<>#;"\`, c) >= 0:
			b.WriteByte('\\')
		}
		b.WriteByte(c)
	}
	return b.String()
}
