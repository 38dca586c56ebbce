package amqp10

import (
	"bytes"
	"reflect"
	"testing"
)

func FuzzUsualTransfer(f *testing.F) {
	for _, x := range []Transfer{
		{},
		{Handle: 300, DeliveryID: Some[uint32](7), DeliveryTag: []byte{}, MessageFormat: Some[uint32](0), More: true},
		{DeliveryTag: bytes.Repeat([]byte{1}, 250), DeliveryID: Some[uint32](1 << 31), Settled: true, More: true},
		{Handle: 1, Settled: true, State: Encode(&Accepted{}), Aborted: true, Batchable: true},
	} {
		f.Add(append(x.Append(nil), "payload"...), x.Handle, x.Settled)
	}
	f.Fuzz(func(t *testing.T, b []byte, n uint32, settled bool) {
		var got, want Transfer
		gotRest, gotErr := got.DecodeUsual(b)
		wantRest, wantErr := want.Decode(b)
		if !reflect.DeepEqual([]any{got, gotErr}, []any{want, wantErr}) || !bytes.Equal(gotRest, wantRest) {
			t.Errorf("got %+v, %v; want %+v, %v", got, gotErr, want, wantErr)
		}

		want = Transfer{
			Handle: n, DeliveryID: Some(n >> 8), DeliveryTag: be.AppendUint64(nil, uint64(n)),
			MessageFormat: Some[uint32](0), Settled: settled,
		}
		rest, err := got.Decode(AppendUsualTransfer(nil, n, n>>8, uint64(n), settled))
		if err != nil || len(rest) > 0 || !reflect.DeepEqual(got, want) {
			t.Errorf("appended %+v, %v; want %+v", got, err, want)
		}
	})
}

// No value escapes the checker as simple that the checker would refuse.
func FuzzSimpleValue(f *testing.F) {
	for _, seed := range []string{"\x40", "\xc0\x05\x02\x41\xa1\x01a", "\xc0\x03\x02\x41\xa1", "\xc0\x02\x01\x46"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if v, _ := cut(b); v.isSimple() {
			check := newChecker(len(b))
			if _, err := check.value(v.appendTo(nil), 0); err != nil {
				t.Error(err)
			}
		}
	})
}
