package lxc

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// signals are the names of the signals 1 to 31 on x86 and ARM.
var signals = strings.Fields("HUP INT QUIT ILL TRAP ABRT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM STKFLT CHLD CONT STOP TSTP TTIN TTOU URG " +
	"XCPU XFSZ VTALRM PROF WINCH IO PWR SYS")

// realTime matches the names of real-time signals, such as RTMIN+3.
var realTime = regexp.MustCompile(`^RT(MIN\+|MAX-)([12]?[0-9]|30)$`)

// Signal converts the stop signal of an image, such as "quit" or "3", to a value that LXC accepts. It returns "" if there is no such signal.
func Signal(text string) string {
	name := strings.TrimPrefix(strings.ToUpper(text), "SIG")
	switch n, err := strconv.Atoi(text); {
	case err == nil && n >= 1 && n <= len(signals):
		return "SIG" + signals[n-1]
	case err == nil && n >= 34 && n <= 64: // a real-time signal, SIGRTMIN to SIGRTMAX
		return strconv.Itoa(n)
	case name == "RTMIN":
		return "SIGRTMIN+0"
	case name == "RTMAX":
		return "SIGRTMAX-0"
	case slices.Contains(signals, name) || realTime.MatchString(name):
		return "SIG" + name
	}
	return ""
}

// InitKillsAfter reports whether LXC's init kills all processes one second after a signal. It passes other signals to the main process.
func InitKillsAfter(signal string) bool { return signal == "SIGTERM" || signal == "SIGPWR" }
