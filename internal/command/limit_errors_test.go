package command

import (
	"fmt"
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
)

// Scripts can store the text of an error, so older entries must get the older text.
func TestErrorsNameTheirLimits(t *testing.T) {
	for _, version := range []uint32{gate.NamedLimits - 1, gate.NamedLimits} {
		m := newMachineWith(t, fsm.Options{Version: version})
		for _, line := range []string{
			"SADD set a", "HSET hash a " + strings.Repeat("x", 1<<20), "FT.SUGADD words a 1",
			"JSON.SET deep $ " + strings.Repeat("[", 127) + strings.Repeat("]", 127), "FT.CREATE i SCHEMA t TAG",
		} {
			m.do(line)
		}
		format := fmt.Sprintf(`format("%s"%s)`, strings.Repeat("%s", 65), strings.Repeat(",@a", 65))
		for line, limit := range map[string]string{
			"SRANDMEMBER set -2000000":                                            "1048576 elements",
			"HRANDFIELD hash -2000000":                                            "1048576 elements",
			"BF.RESERVE filter 1e-100 1073741824":                                 "16 GB",
			"FT.SUGGET words " + strings.Repeat("a", 100):                         "99 characters",
			"FT.SUGGET words " + strings.Repeat("a", 200):                         "199 bytes",
			"JSON.DEL deep $..*..*..*..*..*.a":                                    "1049592 steps",
			"FT.CREATE j SCHEMA a VECTOR FLAT 2 DIM 32769":                        "at most 32768",
			"FT.CREATE j SCHEMA a TEXT WEIGHT 2000000":                            "at most 1048576",
			"FT.CREATE j ON JSON SCHEMA $" + strings.Repeat(".a", 1<<15) + " TAG": "65536 bytes",
			"FT.AGGREGATE i * LOAD 1 @a APPLY " + format + " AS b":                "67108864 bytes",
		} {
			got := m.do(line)
			if !strings.HasPrefix(got, "-") || strings.Contains(got, limit) != (version >= gate.NamedLimits) {
				t.Errorf("version %d: %.60s: %.200q", version, line, got)
			}
		}
	}
}
