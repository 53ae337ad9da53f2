package command

import (
	"strings"
	"testing"
)

// TestSearchInfoHasStatisticsOfFields checks the part of FT.INFO in which go-redis expects an entry for each field.
func TestSearchInfoHasStatisticsOfFields(t *testing.T) {
	m := newMachine(t)
	m.do("FT.CREATE i SCHEMA title AS name TEXT colour TAG")
	_, statistics, _ := strings.Cut(m.do("FT.INFO i"), "field statistics")
	for word, want := range map[string]int{
		"identifier": 2, "title": 1, "name": 1, "colour": 2, "Index Errors": 2, "N/A": 4,
	} {
		if got := strings.Count(statistics, word); got != want {
			t.Errorf("%q occurs %d times, want %d: %s", word, got, want, statistics)
		}
	}
}

// TestSearchInfoHasAveragesAsDoubles checks what node-redis expects in RESP3, also of an index without documents.
func TestSearchInfoHasAveragesAsDoubles(t *testing.T) {
	m := newMachine(t)
	m.do("FT.CREATE i SCHEMA colour TAG")
	info := shortReply(m.read("FT.INFO", "i"), 3)
	for _, name := range []string{
		"records_per_doc_avg", "bytes_per_record_avg", "offsets_per_term_avg", "offset_bits_per_record_avg",
		"average_cycle_time_ms",
	} {
		if !strings.Contains(info, "+"+name+" ,nan") {
			t.Errorf("%s is not the double NaN: %s", name, info)
		}
	}
}

func TestSearchHasNullPayloads(t *testing.T) {
	newShop(t).expectSearch(`
		FT.SEARCH i boot WITHSORTKEYS WITHPAYLOADS WITHSCORES SCORER DOCSCORE SORTBY price NOCONTENT => *5 :1 s:2 1 _ #120
		FT.SEARCH i sandal PAYLOAD x NOCONTENT => *2 :1 s:3`)
}

// TestAggregationCountsAllGroups checks the number by which applications find out how many pages of groups there are.
func TestAggregationCountsAllGroups(t *testing.T) {
	newShop(t).expectSearch(`
		FT.AGGREGATE i * GROUPBY 1 @price LIMIT 0 1 => *2 :3 *2 price 80.5
		FT.AGGREGATE i * GROUPBY 1 @price FILTER @price>100 => *2 :1 *2 price 120
		FT.AGGREGATE i * GROUPBY 1 @price FILTER @price>100 LIMIT 0 0 => *1 :1
		FT.AGGREGATE i * LOAD 1 price SORTBY 1 @price FILTER exists(@price) => *3 :2 *2 price 80.5 *2 price 120`)
}

func TestTiesFollowTheDirectionOfTheSort(t *testing.T) {
	newShop(t).expectSearch(`
		HSET s:4 price 120 => :1
		HSET s:5 name clog => :1
		FT.SEARCH i * SORTBY price NOCONTENT => *6 :5 s:1 s:2 s:4 s:3 s:5
		FT.SEARCH i * SORTBY price DESC NOCONTENT => *6 :5 s:4 s:2 s:1 s:5 s:3
		FT.AGGREGATE i * LOAD 1 __key SORTBY 2 @price DESC MAX 1 => *2 :5 *4 __key s:4 price 120`)
}
