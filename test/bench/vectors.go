package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"

	"redoubt/test/bench/load"
	"redoubt/test/nodetest"
)

const dimensions = 768

// vectors measures the search for the ten nearest vectors, also in Redis if that has vector sets.
func vectors(b *bench, t *table) error {
	count := b.count(100_000, 1000)
	t.title = "Vectors"
	t.note = fmt.Sprintf("The ten nearest of %s random vectors of %d dimensions.", whole(count), dimensions)
	t.head = []string{"", "ms", "CPU time, ms"}
	return errors.Join(
		b.vectorsOfNode(t, "one node, KNN", count, randomVector),
		b.vectorsOfNode(t, "the same with a large shared component", count, shapedVector),
		b.vectorsOfRedis(t, count),
	)
}

func (b *bench) vectorsOfNode(t *table, name string, count int, draw func() string) error {
	c, err := b.startCluster(1)
	if err != nil {
		return err
	}
	defer c.close()
	nd := c.nodes[0]
	const create = "FT.CREATE i SCHEMA v VECTOR FLAT 6 TYPE FLOAT32 DIM %d DISTANCE_METRIC COSINE"
	if _, err := nd.do(fmt.Sprintf(create, dimensions)); err != nil {
		return err
	}
	hset := func(i int) []string { return []string{"HSET", strconv.Itoa(i), "v", draw()} }
	if err := b.prepare(nd.addr, count, hset); err != nil {
		return err
	}
	return b.searchVectors(t, name, nd.addr, nd.process, func() []string {
		return knnCall("", draw())
	})
}

func (b *bench) vectorsOfRedis(t *table, count int) error {
	r, err := b.startRedis(b.servers[0])
	if err != nil {
		return err
	}
	defer r.close()
	if !b.hasVectorSets(r) {
		return nil
	}
	// A sparse graph is built much sooner, and the exact search does not use it.
	vadd := func(i int) []string {
		return []string{"VADD", "i", "FP32", randomVector(), strconv.Itoa(i), "EF", "20"}
	}
	if err := errors.Join(b.prepare(r.addr, count, vadd), r.settle()); err != nil {
		return err
	}
	approximate := func() []string { return []string{"VSIM", "i", "FP32", randomVector(), "COUNT", "10"} }
	exact := func() []string { return append(approximate(), "TRUTH") }
	return errors.Join(
		b.searchVectors(t, "Redis, VSIM with TRUTH", r.addr, r.process, exact),
		b.searchVectors(t, "Redis, approximate VSIM", r.addr, r.process, approximate),
	)
}

func (b *bench) hasVectorSets(r *redis) bool {
	_, err := nodetest.Do(r.addr, askTimeout, "VCARD", "i")
	if err != nil {
		b.say("%s has no vector sets: %v", b.servers[0], err)
	}
	return err == nil
}

// searchVectors adds a row with the times of searches from one connection.
func (b *bench) searchVectors(t *table, name, addr string, server *process, call func() []string) error {
	request := func(dst []byte, _ uint64) []byte { return append(dst, nodetest.Command(call()...)...) }
	p := probe{
		load: load.Load{
			Addr:     addr,
			Conns:    1,
			Requests: 200,
			Request:  request,
		},
		servers: []*process{server},
	}
	var times, costs []float64
	for range b.rounds {
		elapsed, processor, err := p.run(b.ctx)
		if err != nil {
			return err
		}
		times = append(times, elapsed.Seconds()*1000)
		costs = append(costs, processor.Seconds()*1000)
	}
	t.row(name, fixed(median(times), 2), fixed(median(costs), 2))
	return nil
}

func knnCall(options, vector string) []string {
	query := "*=>[KNN 10 @v $v" + options + "]"
	return []string{"FT.SEARCH", "i", query, "NOCONTENT", "PARAMS", "2", "v", vector, "DIALECT", "2"}
}

func randomVector() string {
	return blobOf(dimensions, func(int) float64 { return rand.NormFloat64() })
}

// shapedVector resembles the embeddings of text-embedding-ada-002: one element is about -0.65, and the similarity of
// two vectors is about 0.8.
func shapedVector() string {
	return blobOf(dimensions, func(i int) float64 {
		if i == 0 {
			return -0.65
		}
		return (0.6 + 0.45*rand.NormFloat64()) / math.Sqrt(dimensions)
	})
}

func blobOf(elements int, element func(i int) float64) string {
	var blob []byte
	for i := range elements {
		blob = binary.LittleEndian.AppendUint32(blob, math.Float32bits(float32(element(i))))
	}
	return string(blob)
}
