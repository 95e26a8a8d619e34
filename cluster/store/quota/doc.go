// Package quota decides how much space stored output and the archive may keep on a disk that is
// filling up.
//
// A master rejects new work when its free space falls below a watermark. The two stores give up
// space only to prevent that. Once the free space is near or below the watermark, they barely grow,
// so that new data displaces the oldest. If that lasts for a minute, they shrink by just the amount
// that is missing. They do not shrink at all if the free space would stay below the watermark
// anyway.
package quota
