package amqp10

import (
	"fmt"
	"slices"
	"strings"
)

// dump returns a message of AMQP 1.0 as text that is the same for all encodings of it.
func dump(b []byte) string {
	var sections []string
	for len(b) > 0 {
		section, v, rest := cutSection(b)
		sections, b = append(sections, fmt.Sprintf("%x:%s", section, dumpValue(v))), rest
	}
	return strings.Join(sections, " ")
}

func dumpValue(v value) string {
	var parts []string
	switch s := v.elements(); v.kind() {
	case codeList0, codeList:
		for s.left > 0 {
			parts = append(parts, dumpValue(s.next()))
		}
		return "[" + strings.Join(parts, " ") + "]"
	case codeMap:
		for s.left > 0 {
			parts = append(parts, dumpValue(s.next())+"="+dumpValue(s.next()))
		}
		slices.Sort(parts)
		return "{" + strings.Join(parts, " ") + "}"
	case codeString:
		return fmt.Sprintf("%q", v.data)
	case codeSymbol:
		return ":" + string(v.data)
	case codeBinary:
		return fmt.Sprintf("binary%q", v.data)
	case codeNull:
		return "null"
	case codeTrue, codeFalse, codeBoolean:
		return fmt.Sprint(v.isTrue())
	case codeUint0:
		return "70(00000000)"
	case codeSmallUint:
		return fmt.Sprintf("70(%08x)", v.data)
	case codeSmallInt:
		return fmt.Sprintf("71(%08x)", uint32(int8(v.data[0])))
	case codeSmallLong:
		return fmt.Sprintf("81(%016x)", uint64(int8(v.data[0])))
	}
	return fmt.Sprintf("%x(%x)", v.code, v.data)
}
