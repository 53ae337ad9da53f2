package command

import (
	"strings"
	"testing"
)

func TestHighlights(t *testing.T) {
	newShop(t).expectSearch(`
		FT.SYNUPDATE i g sandal slipper => +OK
		FT.SEARCH i slipper HIGHLIGHT => *3 :1 s:3 *2 name <b>Sandal</b>
		FT.SEARCH i run~bo* RETURN 3 name AS n HIGHLIGHT TAGS ( ) => *3 :1 s:2 *2 n (boot) that (runs) and (runs)
		FT.SEARCH i red|run VERBATIM RETURN 1 name HIGHLIGHT => *3 :1 s:1 *2 name <b>Red</b> running shoe
		FT.SEARCH i red~-(shoe~boot) RETURN 1 name HIGHLIGHT => *3 :1 s:1 *2 name <b>Red</b> running shoe
		HSET s:4 name hat~1~2~3~4~5~6~7~8~9~hat~cap~1~2~3~4~5~6~7~8~9~cap => :1
		FT.SEARCH i hat~cap SUMMARIZE FRAGS 1 LEN 2 SEPARATOR / HIGHLIGHT TAGS ( ) => *3 :1 s:4 *2 name 8 9 (hat) (cap) 1 2 3/
		FT.SEARCH i hat~cap SUMMARIZE LEN 0 SEPARATOR / => *3 :1 s:4 *2 name hat/hat cap/cap/
		FT.SEARCH i * INKEYS 1 s:4 SUMMARIZE FRAGS 1 LEN 1 => *3 :1 s:4 *2 name hat 1 2 3 4`)
}

func TestSuggestions(t *testing.T) {
	newShop(t).expectSearch(`
		FT.SUGADD d Shoes 2 PAYLOAD p => :1
		FT.SUGADD d Shoes 40 INCR => :1
		FT.SUGADD d shirt 1 => :2
		FT.SUGADD d short 0 => :2
		FT.SUGGET d SH TRIM WITHPAYLOADS => *2 Shoes p
		FT.SUGGET d shi FUZZY => *2 Shoes shirt
		FT.SUGGET d s MAX 0 => -MAX: Value is outside acceptable bounds
		TYPE d => +trietype0
		EXPIRE d 100 => :1
		COPY d e => :1
		FT.SUGADD d shirt inf => :2
		FT.SUGADD d shirt -inf INCR => -ERR invalid score
		PERSIST d => :1
		FT.SUGDEL d shoes => :0
		FT.SUGDEL d Shoes => :1
		FT.SUGDEL d shirt => :1
		EXISTS d => :0
		FT.SUGGET e s => *2 Shoes shirt
		FT.SUGLEN s:1 => -WRONGTYPE Operation against a key holding the wrong kind of value`)
}

func TestLongSuggestions(t *testing.T) {
	const refused = " 1 => -ERR the suggestion is longer than 255 characters or 512 bytes\n"
	newShop(t).expectSearch("FT.SUGADD d " + strings.Repeat("a", 256) + refused +
		"FT.SUGADD d " + strings.Repeat("€", 171) + refused +
		"EXISTS d => :0\n" +
		"FT.SUGADD d " + strings.Repeat("é", 255) + " 1 => :1")
}

func TestUnsupportedSearchCommands(t *testing.T) {
	table := newMachine(t).table
	for name := range unsupportedSearch {
		_, refusal := table.Resolve([][]byte{[]byte(strings.ToLower(name))})
		if !strings.HasPrefix(refusal.Text, "ERR unknown command: "+name+" is not supported") {
			t.Errorf("%s: %s", name, refusal.Text)
		}
	}
}
