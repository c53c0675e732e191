#!/usr/bin/perl
# pairs.pl DIR OTHER_DIR [PAIRS [FILES]]: the speed of calls in DIR relative to OTHER_DIR.
# The two take turns, in alternating order. Prints the median ratio of the pairs, and its quartiles.
use strict;
use warnings;
use IO::Handle;
use Time::HiRes 'time';

my ($inside, $outside, $pairs, $files) = @ARGV;
die "usage: pairs.pl DIR OTHER_DIR [PAIRS [FILES]]\n" unless $outside;
$pairs //= 100;
$files //= 20;

sub put {
	open(my $f, '>', $_[0]) or return 0;
	return syswrite($f, 'x' x $_[1]) && close($f);
}

my @calls = (
	['create 4K', $files, sub { put($_[0], 4096) }],
	['write 1M', 1, sub { put("$_[0].large", 1 << 20) }],
	['stat', $files, sub { stat $_[0] }],
	['read 1M', 1, sub { open(my $f, '<', "$_[0].large") or return 0; sysread($f, my $data, 1 << 20) }],
	['mkdir', $files, sub { mkdir "$_[0].d" }],
	['rename', $files, sub { rename $_[0], "$_[0].new" }],
	['unlink', $files, sub { unlink "$_[0].new" }],
);

sub seconds {
	my ($dir, $name, $count, $call) = @_;
	open(my $d, '<', $dir) or die "$dir: $!\n";
	my $begin = time;
	$call->("$dir/$_") or die "$name in $dir: $!\n" for 1 .. $count;
	$d->sync or die "$dir: $!\n";
	return time - $begin;
}

my %ratios;
for my $pair (1 .. $pairs) {
	my @dirs = map { "$_/pair$pair" } $inside, $outside;
	mkdir $_ or die "$_: $!\n" for @dirs;
	for my $call (@calls) {
		my @took;
		$took[$_] = seconds($dirs[$_], @$call) for $pair % 2 ? (0, 1) : (1, 0);
		push @{$ratios{$call->[0]}}, $took[1] / $took[0];
	}
	unlink map { "$_/1.large" } @dirs;
}
for my $name (map { $_->[0] } @calls) {
	my @sorted = sort { $a <=> $b } @{$ratios{$name}};
	printf "%-10s %.2f (%.2f to %.2f)\n", $name, map { $sorted[$_ * $pairs / 4] } 2, 1, 3;
}
