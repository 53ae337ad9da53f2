package script

import (
	"fmt"
	"hash/fnv"
	"testing"

	"redoubt/internal/redis/resp"
)

type noHost struct{}

func (noHost) Call([][]byte) (resp.Reply, int64)      { return resp.OK, 0 }
func (noHost) Allowed([][]byte) (allowed, known bool) { return true, true }
func (noHost) Log(int, string)                        {}
func (noHost) SetRESP(int)                            {}

func bytesOfScript(t *testing.T, script string) string {
	t.Helper()
	p, err := Compile([]byte(script))
	if err != nil {
		t.Fatal(err)
	}
	r := p.Run(noHost{}, nil, nil, Options{Limits: Limits{Instructions: 1 << 40}})
	return string(r.Bytes) + r.Text
}

// TestNotANumber packs results that are no numbers. Their bits differ between CPUs: scripts get those of amd64.
func TestNotANumber(t *testing.T) {
	for value, want := range map[string]string{
		"0/0": "fff8000000000000", "-(0/0)": "7ff8000000000000", "math.huge-math.huge": "fff8000000000000",
		"math.huge*0": "fff8000000000000", "math.sqrt(-1)": "fff8000000000000", "1%0": "fff8000000000000",
		"math.huge%2":    "fff8000000000000",
		"math.fmod(1,0)": "7ff8000000000001", "tonumber('nan')": "7ff8000000000001",
		"tonumber('nan')+0/0": "fff8000000000000",
		"0/0+tonumber('nan')": "7ff8000000000001", "0/0*-(0/0)": "7ff8000000000000", "-(0/0)-0/0": "7ff8000000000000",
		"(-1)^0.5": "fff8000000000000", "(-1)^0.3": "7ff8000000000001", "(0/0)^2": "fff8000000000000",
		"math.huge+'-inf'": "fff8000000000000", "'nan'+0/0": "7ff8000000000001",
		"0/0*'nan'": "fff8000000000000",
	} {
		if got := fmt.Sprintf("%x", bytesOfScript(t, "return struct.pack('>d', "+value+")")); got != want {
			t.Errorf("%s: %s, want %s", value, got, want)
		}
	}
	if got := fmt.Sprintf("%x",
		bytesOfScript(t, "return cmsgpack.pack(0/0) .. struct.pack('>f', 0/0)")); got != "cbfff8000000000000ffc00000" {
		t.Errorf("packed: %s", got)
	}
}

// TestOperandsNotANumber computes with all pairs of some numbers that are none. The sum was made on amd64.
func TestOperandsNotANumber(t *testing.T) {
	const script = `local bits = {'fff8000000000000', '7ff8000000000000', '7ff8000000000001', 'fff800000000abcd', '7ff4000000000007', 'fff4000000000009',
 '7ff0000000000000', 'fff0000000000000', '0000000000000000', '8000000000000000', '3ff0000000000000', 'bff8000000000000'}
local t, all = {}, {}
for i, b in ipairs(bits) do t[i] = struct.unpack('>d', (b:gsub('..', function(h) return string.char(tonumber(h, 16)) end))) end
local function add(n) all[#all + 1] = struct.pack('>d', n) end
for _, a in ipairs(t) do
 add(-a) add(math.sqrt(a)) add(math.abs(a)) add(math.floor(a)) add(math.ceil(a)) add(math.exp(a)) add(math.sin(a)) add(math.log(a)) add(math.modf(a))
 add(a + 1) add(1 + a) add(a * 2) add(2 - a) add(a / 3) add(a ^ 2) add(a % 2) add(math.deg(a)) add(math.rad(a)) add(math.cosh(a)) add(math.tanh(a))
 for _, b in ipairs(t) do add(a + b) add(a - b) add(a * b) add(a / b) add(a % b) add(a ^ b) add(math.fmod(a, b)) add(math.atan2(a, b)) add(math.max(a, b)) end
end
return table.concat(all)`
	got := bytesOfScript(t, script)
	sum := fnv.New64a()
	sum.Write([]byte(got))
	if sum.Sum64() != 0xaf19c13489bdf55f {
		t.Errorf("%d bytes, %#x", len(got), sum.Sum64())
	}
}
