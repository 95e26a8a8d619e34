// Package chart draws the dashboard's charts as inline SVG: line charts, sparklines and heat maps
// of durations. Browsers need no script to show them. Colours, dashes and sizes are CSS classes in
// static/charts.css, because the pages' Content-Security-Policy forbids inline styles.
//
//	lines.go   line charts
//	heat.go    heat maps of durations over time
//	spark.go   sparklines for tables
//	scale.go   the vertical scale, which keeps a chart readable beside a burst
//	labels.go  labels for times, bursts, leader changes and gaps
//	style.go   the colour and dash pattern for a name
//	table.go   a chart's values as a table, for users who cannot see or point at it
package chart
