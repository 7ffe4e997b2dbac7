package lab

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestFurtherTestsWaitForAFreeTurnOrAnIdleCPU(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		p := pace{running: map[string]bool{}, idle: func() (bool, error) {
			time.Sleep(time.Second)
			return time.Since(began) >= time.Minute, nil
		}}
		begin := func(test string, want time.Duration) (end func()) {
			t.Helper()
			end, err := p.begin(test, 2)
			if got := time.Since(began); err != nil || got != want {
				t.Fatalf("%s began after %s (%v), want %s", test, got, err, want)
			}
			return end
		}
		begin("TestA", 0)
		time.AfterFunc(9500*time.Millisecond, begin("TestB", 0))
		begin("TestA", 0)()
		begin("TestA/subtest", 0)()
		begin("TestAnother", 10*time.Second)
		begin("TestC", time.Minute)
	})
}
