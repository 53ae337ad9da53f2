package command

// partialSort sorts a only so far that the elements from first to last are those of a full sort. Equal
// elements end up in the same order as in Redis, which uses the quicksort of Bentley and McIlroy (Engineering
// a Sort Function, 1993).
func partialSort[T any](a []T, first, last int, compare func(x, y *T) int) {
	for len(a) >= 7 {
		less, greater := partition(a, compare)
		if less > 1 && first < less && last >= 0 {
			partialSort(a[:less], first, last, compare)
		}
		start := len(a) - greater
		if greater <= 1 || first >= len(a) || last < start {
			return
		}
		a = a[start:]
		first -= start
		last -= start
	}
	for i := 1; i < len(a); i++ {
		for j := i; j > 0 && compare(&a[j-1], &a[j]) > 0; j-- {
			a[j-1], a[j] = a[j], a[j-1]
		}
	}
}

// partition moves the elements that are less than the pivot to the beginning, those that are greater to the
// end, and the equal ones between them. It returns the numbers of lesser and greater elements.
func partition[T any](a []T, compare func(x, y *T) int) (less, greater int) {
	swap := func(i, j int) { a[i], a[j] = a[j], a[i] }
	swapRuns := func(i, j, n int) {
		for k := range n {
			swap(i+k, j+k)
		}
	}
	swap(0, pivot(a, compare))
	// Elements that are equal to the pivot are collected at both ends: before low and after high.
	low := 1
	i := 1
	j := len(a) - 1
	high := len(a) - 1
	for {
		for ; i <= j; i++ {
			c := compare(&a[i], &a[0])
			if c > 0 {
				break
			}
			if c == 0 {
				swap(low, i)
				low++
			}
		}
		for ; i <= j; j-- {
			c := compare(&a[j], &a[0])
			if c < 0 {
				break
			}
			if c == 0 {
				swap(j, high)
				high--
			}
		}
		if i > j {
			break
		}
		swap(i, j)
		i++
		j--
	}
	less, greater = i-low, high-j
	n := min(low, less)
	swapRuns(0, i-n, n)
	n = min(greater, len(a)-1-high)
	swapRuns(i, len(a)-n, n)
	return less, greater
}

// pivot returns the index of the pivot: the middle element, or the median of three or nine elements.
func pivot[T any](a []T, compare func(x, y *T) int) int {
	middle := func(i, j, k int) int {
		x := &a[i]
		y := &a[j]
		z := &a[k]
		if compare(x, y) < 0 {
			switch {
			case compare(y, z) < 0:
				return j
			case compare(x, z) < 0:
				return k
			}
			return i
		}
		switch {
		case compare(y, z) > 0:
			return j
		case compare(x, z) < 0:
			return i
		}
		return k
	}
	low := 0
	mid := len(a) / 2
	high := len(a) - 1
	if len(a) > 40 {
		d := len(a) / 8
		low = middle(low, low+d, low+2*d)
		mid = middle(mid-d, mid, mid+d)
		high = middle(high-2*d, high-d, high)
	}
	if len(a) > 7 {
		mid = middle(low, mid, high)
	}
	return mid
}
