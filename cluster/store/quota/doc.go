// Package quota decides how much space stored output and the archive may keep on a disk that is
// filling up.
//
// They release space only to keep the master accepting work. They do so once the free space has
// been near the watermark for a minute, only by the amount that is missing, and not at all if the
// disk would stay low anyway. Until then they barely grow, so that new history displaces the
// oldest.
package quota
