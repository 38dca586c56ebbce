package broker

import "testing"

func TestPreauthMemoryRaisesNoAlarm(t *testing.T) {
	for _, tt := range []struct{ limit, preauth, want int64 }{
		{1000, 0, 1000},
		{1000, 200, 1200},
		{1000, 900, 1250}, // an estimate must not switch the alarm off
		{1, 900, 1},       // a watermark of 0 always blocks
		{0, 900, 0},       // no limit
	} {
		a := Alarms{r: Resources{MemoryLimit: tt.limit}}
		a.SetPreauthMemory(func() int64 { return tt.preauth })
		if got := a.alarmLevel(); got != tt.want {
			t.Errorf("limit %d, %d bytes before logins: the alarm begins at %d, want %d",
				tt.limit, tt.preauth, got, tt.want)
		}
	}
}
