package traffic

import (
	"bytes"
	"testing"
)

func FuzzEstablished(f *testing.F) {
	f.Add([]byte(socketTable+sockets6+routes+interfaces), 80)
	f.Add([]byte("   0: 0500000A:0050 0700000A:8A3C 01 0 0\n"), 80)
	f.Add([]byte(":  : : 01\n     |-- x\n a b LOCAL\n"), 0)
	f.Fuzz(func(t *testing.T, tables []byte, port int) {
		n := established(tables, []int{port}, true)
		if n < 0 || n > bytes.Count(tables, []byte("01")) {
			t.Errorf("%d connections in %q", n, tables)
		}
		if none := established(tables, nil, false); none != 0 {
			t.Errorf("%d connections to no port in %q", none, tables)
		}
	})
}
