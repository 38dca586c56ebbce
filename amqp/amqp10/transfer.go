package amqp10

// Each message has a transfer, so its usual forms have code of their own. FuzzUsualTransfer compares that code with the
// generated methods.

// DecodeUsual is Decode in one pass, for a transfer with a short list of simple values. Decode handles all other input.
func (x *Transfer) DecodeUsual(b []byte) (rest []byte, err error) {
	if rest, ok := x.decodeSimple(b); ok {
		return rest, nil
	}
	return x.Decode(b)
}

// The positions of a transfer's fields. Spec: 2.7.5.
const (
	transferHandle = iota
	transferID
	transferTag
	transferFormat
	transferSettled
	transferMore
	transferBatchable = 10
)

func (x *Transfer) decodeSimple(b []byte) (rest []byte, ok bool) {
	if len(b) < 4 || b[0] != codeDescribed || b[1] != codeSmallUlong || Descriptor(b[2]) != TypeTransfer ||
		b[3]&^wide != codeList {
		return nil, false
	}
	size, list, ok := cutSize(b[3], b[4:])
	if !ok || size > uint64(len(list)) {
		return nil, false
	}
	rest = list[size:]
	count, list, ok := cutSize(b[3], list[:size])
	if !ok || count == 0 {
		return nil, false
	}
	*x = Transfer{}
	for field := range count {
		if len(list) == 0 {
			return nil, false
		}
		code := list[0]
		list = list[1:]
		var n uint32
		switch {
		case code == codeNull && field != transferHandle, code == codeFalse && isTransferFlag(field):
			continue
		case code == codeTrue && (field == transferSettled || field == transferMore):
			x.Settled, x.More = x.Settled || field == transferSettled, field == transferMore
			continue
		case code == codeBinary && field == transferTag && len(list) > 0 && len(list) > int(list[0]):
			end := 1 + int(list[0])
			x.DeliveryTag, list = list[1:end], list[end:]
			continue
		case code == codeUint0:
		case code == codeSmallUint && len(list) >= 1:
			n, list = uint32(list[0]), list[1:]
		case code == codeUint && len(list) >= 4:
			n, list = be.Uint32(list), list[4:]
		default:
			return nil, false
		}
		switch field {
		case transferHandle:
			x.Handle = n
		case transferID:
			x.DeliveryID.Value, x.DeliveryID.Set = n, true
		case transferFormat:
			x.MessageFormat.Value, x.MessageFormat.Set = n, true
		default:
			return nil, false
		}
	}
	return rest, len(list) == 0
}

// isTransferFlag reports whether a field is a boolean: settled, more, resume, aborted or batchable.
func isTransferFlag(field uint64) bool {
	return field == transferSettled || field == transferMore || field >= 8 && field <= transferBatchable
}

// AppendUsualTransfer appends the transfer of a whole message of the format 0, with a delivery-tag of eight bytes.
func AppendUsualTransfer(b []byte, handle, id uint32, tag uint64, settled bool) []byte {
	b = append(b, codeDescribed, codeSmallUlong, byte(TypeTransfer), codeList, 0, transferSettled+1)
	size := len(b) - 2
	b = appendUint(appendUint(b, handle), id)
	b = be.AppendUint64(append(b, codeBinary, 8), tag)
	b = appendBool(append(b, codeUint0), settled)
	b[size] = byte(len(b) - size - 1)
	return b
}
