#!/usr/bin/perl
# Work whose order shows in the files, and the checks that a crash has left a prefix of it.
#
#   prefix.pl save DIR LOG [EVERY]  saves version 1, 2, ... by write and rename, as DIR/a/f and then as DIR/b/f,
#                                   until an error, or until LOG.stop exists. Logs "returned N", and "synced N" after
#                                   the fsync that follows each EVERY versions
#   prefix.pl saved DIR             prints the version of b/f. Both files are whole, and a/f is at most one ahead
#   prefix.pl unpacked DIR SOURCE   DIR has the first of the names on standard input, and no later one. Each file is
#                                   as in SOURCE, but the last one may be shorter
use strict;
use warnings;
use IO::Handle;

sub contents { my ($n) = @_; return "$n\n" x (1 + $n * 7919 % 3000); }

sub slurp {
	my ($path) = @_;
	open(my $f, '<', $path) or die "$path: $!\n";
	local $/;
	return <$f> // die "$path: $!\n";
}

sub save {
	my ($dir, $log_path, $every) = @_;

	open(my $log, '>', $log_path) or die "$log_path: $!\n";
	for (my $n = 1; !-e "$log_path.stop"; $n++) {
		for my $side ("$dir/a", "$dir/b") {
			my $f;
			open($f, '>', "$side/new") && print($f contents($n)) && close($f) &&
			    rename("$side/new", "$side/f") or die "$side: $!\n";
		}
		syswrite($log, "returned $n\n");
		next if !$every || $n % $every;
		my $f;
		open($f, '<', "$dir/b/f") && $f->sync or die "fsync: $!\n";
		syswrite($log, "synced $n\n");
	}
}

sub version {
	my ($path) = @_;
	return 0 if !-e $path && $!{ENOENT};
	my $text = slurp($path);
	$text =~ /^(\d+)\n/ && $text eq contents($1) or die "$path is torn: ", length($text), " bytes\n";
	return $1;
}

sub saved {
	my ($dir) = @_;
	my ($first, $second) = map { version("$dir/$_/f") } qw(a b);

	$first == $second || $first == $second + 1 or die "a/f has version $first, and b/f $second\n";
	print "$second\n";
}

sub unpacked {
	my ($dir, $source) = @_;
	my $end;

	while (my $name = <STDIN>) {
		chomp $name;
		if (!-e "$dir/$name") {
			$!{ENOENT} or die "$name: $!\n";
			$end //= $name;
			next;
		}
		die "$name exists, but $end before it is incomplete\n" if defined $end;
		next if -d _;
		my $mtime = (stat _)[9];
		my ($got, $want) = map { slurp("$_/$name") } $dir, $source;
		$got eq substr($want, 0, length $got) or die "$name has wrong bytes\n";
		$end = $name if $got ne $want || $mtime != (stat "$source/$name")[9];
	}
}

my %commands = (save => \&save, saved => \&saved, unpacked => \&unpacked);
my $command = $commands{shift(@ARGV) // ''} or die "usage: prefix.pl save|saved|unpacked DIR ...\n";
$command->(@ARGV);
