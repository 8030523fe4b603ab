"""Drawn text, facades and overlapping shapes: the sharp and regular patterns of which the photos have few."""

import string

import cv2
import numpy as np
from PIL import Image, ImageDraw, ImageFont

Rng = np.random.Generator
CANVAS = 1280  # side on which a pattern is drawn
SIDE = 384  # side of the finished picture; reducing it smooths the edges
LETTERS = list(3 * string.ascii_lowercase + string.ascii_uppercase + 2 * string.digits + 20 * " " + ".,-")


def colour_of(photo: np.ndarray, rng: Rng) -> tuple[int, ...]:
    """Return the colour of a random pixel, so that drawings have natural colours."""
    return tuple(photo[rng.integers(photo.shape[0]), rng.integers(photo.shape[1])].tolist())


def draw_text(pen: ImageDraw.ImageDraw, photo: np.ndarray, rng: Rng) -> None:
    top = 0
    while top < CANVAS:
        size = int(rng.integers(24, 110))
        by_brightness = sorted((colour_of(photo, rng) for _ in range(8)), key=sum, reverse=bool(rng.random() < 0.3))
        ink, paper = by_brightness[0], by_brightness[-1]
        pen.rectangle((0, top, CANVAS, CANVAS), paper)
        font, boldness = ImageFont.load_default(size), int(rng.integers(1 + size // 25))
        for _ in range(rng.integers(2, 6)):
            pen.text((0, top), "".join(rng.choice(LETTERS, 3 * CANVAS // size)), ink, font, stroke_width=boldness)
            top += round(1.3 * size)


def draw_facades(pen: ImageDraw.ImageDraw, photo: np.ndarray, rng: Rng) -> None:
    for _ in range(30):
        left, top = rng.integers(-CANVAS // 4, CANVAS, 2)
        width, height = rng.integers(CANVAS // 5, CANVAS // 2, 2)
        wall, glass, frame = (colour_of(photo, rng) for _ in range(3))
        pen.rectangle((left, top, left + width, top + height), wall)
        across, down = np.exp(rng.uniform(np.log(12), np.log(100), 2))  # from one window to the next
        wide, high = rng.uniform(0.35, 1.1, 2) * (across, down)  # windows that touch become stripes
        frame_width = int(rng.integers(1 + min(wide, high) // 5))
        for y in np.arange(top, top + height - high, down):
            for x in np.arange(left, left + width - wide, across):
                pane = glass if rng.random() < 0.9 else colour_of(photo, rng)
                pen.rectangle((x, y, x + wide, y + high), pane, frame, frame_width)


def draw_shapes(pen: ImageDraw.ImageDraw, photo: np.ndarray, rng: Rng) -> None:
    for _ in range(4000):
        radius = min(12 / rng.random() ** 0.5, CANVAS / 5)  # each size covers the same area, as in natural pictures
        centre, colour = rng.uniform(0, CANVAS, 2), colour_of(photo, rng)
        corners = (centre + 1.5 * radius * rng.normal(size=(3, 2))).flatten().tolist()
        kind = rng.integers(3)
        if kind == 0:
            pen.ellipse((*(centre - radius), *(centre + radius)), colour)
        elif kind == 1:
            pen.polygon(corners, colour)
        else:
            pen.line(corners, colour, int(rng.integers(2, 9)))


def seen_at_an_angle(canvas: np.ndarray, rng: Rng) -> np.ndarray:
    corners = CANVAS * np.array([[0, 0], [1, 0], [1, 1], [0, 1]], np.float32)
    moved = corners + (CANVAS / 2 - corners) * rng.uniform(0, 0.5, (4, 2))
    turn = cv2.getRotationMatrix2D((CANVAS / 2, CANVAS / 2), rng.choice([0, rng.uniform(-45, 45)]), 1)
    view = np.vstack((turn, [0, 0, 1])) @ cv2.getPerspectiveTransform(moved.astype(np.float32), corners)
    return cv2.warpPerspective(canvas, view, (CANVAS, CANVAS), borderMode=cv2.BORDER_REFLECT)


def drawing(photo: Image.Image, number: int) -> Image.Image:
    """Return a pattern in the colours of a photo. The photo shines through, so that no area is quite flat."""
    rng = np.random.default_rng(number)
    patterns = (draw_text, draw_facades, draw_shapes, draw_facades)
    canvas = photo.resize((CANVAS, CANVAS))
    patterns[number % len(patterns)](ImageDraw.Draw(canvas), np.asarray(photo), rng)
    view = Image.fromarray(seen_at_an_angle(np.asarray(canvas), rng)).resize((SIDE, SIDE), Image.Resampling.LANCZOS)
    return Image.blend(view, photo.resize((SIDE, SIDE)), rng.uniform(0, 0.3))
