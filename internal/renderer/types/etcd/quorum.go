package etcd

import "fmt"

func quorum(voters int) int { return voters/2 + 1 }

// count formats a number of things: "1 voter", "2 voters".
func count(n int, one string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %ss", n, one)
}
